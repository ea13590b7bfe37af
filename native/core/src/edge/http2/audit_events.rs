//! Reports gRPC calls to the audit log.
//!
//! A request is summarized when it arrives, and the summary is stored in its call. A call with a single request is
//! logged when it ends. The messages of a client stream are logged with the next response, because by then JavaScript
//! has resolved the stream's token to a user.

use super::connection::Connection;
use crate::audit;
use crate::edge::batch::tag;
use crate::edge::calls::call_stats::revision_of;
use crate::edge::calls::call_table::Call;
use crate::edge::calls::context::Context;
use crate::edge::wire::grpc::code;
use crate::edge::wire::request_headers::TokenSource;

/// Maximum total size of the summaries of calls in flight. Beyond it, lines are written without a summary.
const SUMMARY_BYTES_TOTAL_MAX: usize = 64 << 20;
/// A stream's messages are logged without waiting for a response once their summaries reach this size.
const STREAM_SUMMARY_BYTES_MAX: usize = 4096;

impl Connection {
    /// Called when a complete request message has arrived. Stores its summary in the call.
    pub(super) fn audit_message(&self, id: u32, message: &[u8], context: &mut Context) {
        let Some(lines) = &context.audit else {
            return;
        };
        let call = context.calls.at(id);
        let bytes_max =
            SUMMARY_BYTES_TOTAL_MAX.saturating_sub(context.elsewhere.audit_summary_bytes);
        let before = call.audit_summaries.len();
        let is_audited = lines
            .policy()
            .summarize(call.method, message, &mut call.audit_summaries);
        let is_stream = call.kind.client_streams();
        if !is_stream {
            call.is_audit_done = !is_audited;
            if context.audit_summary_bytes + call.audit_summaries.len() > bytes_max {
                call.audit_summaries = Vec::new();
            }
        } else if is_audited {
            call.audit_summaries.push(b'\n');
        }
        context.audit_summary_bytes += call.audit_summaries.len() - before;
        let may_wait = call.audit_summaries.len() < STREAM_SUMMARY_BYTES_MAX
            && context.audit_summary_bytes <= bytes_max
            && !token_of(&call.metadata).is_empty();
        if is_stream && !may_wait {
            self.audit_stream_messages(id, context);
        }
    }

    /// Logs the messages that a client stream has sent since this method last ran.
    pub(super) fn audit_stream_messages(&self, id: u32, context: &mut Context) {
        let Some(lines) = &mut context.audit else {
            return;
        };
        let call = context.calls.at(id);
        if !call.kind.client_streams() {
            return;
        }
        for summary in call.audit_summaries.split_inclusive(|&byte| byte == b'\n') {
            lines.add(&self.audit_entry(call, summary.trim_ascii_end()));
        }
        context.audit_summary_bytes -= call.audit_summaries.len();
        call.audit_summaries.clear();
        call.audit_summaries.shrink_to(STREAM_SUMMARY_BYTES_MAX);
    }

    /// Logs a call when it ends. For a unary call, `response` is the response or its last part.
    pub(super) fn audit_end(&self, id: u32, response: &[u8], code: u8, context: &mut Context) {
        self.audit_stream_messages(id, context);
        let Some(lines) = &mut context.audit else {
            return;
        };
        let call = context.calls.at(id);
        let is_normal_end_of_stream =
            call.kind.client_streams() && matches!(code, code::OK | code::CANCELED);
        if std::mem::replace(&mut call.is_audit_done, true)
            || call.is_http
            || is_normal_end_of_stream
        {
            return;
        }
        // If the response was sent in parts, its header was in the first part.
        let [.., revision] = call.part_stats;
        lines.add(&audit::Call {
            code: Some(code),
            revision: revision.max(revision_of(response)),
            duration_us: context
                .now
                .saturating_sub(call.received.max(call.started_at)),
            ..self.audit_entry(call, &call.audit_summaries)
        });
        context.audit_summary_bytes -= call.audit_summaries.len();
        call.audit_summaries.clear();
    }

    /// Logs a request that was rejected before it became a call. Its headers are in `context.head`.
    pub(super) fn audit_rejection(&self, code: u8, context: &mut Context) {
        let Some(lines) = &mut context.audit else {
            return;
        };
        let head = &context.head;
        lines.add(&audit::Call {
            method: head.method,
            remote: &self.remote,
            certificate: &self.common_name,
            token: if head.token_source == TokenSource::Nothing {
                &[]
            } else {
                &head.token
            },
            summary: &[],
            code: Some(code),
            revision: 0,
            duration_us: 0,
        });
    }

    fn audit_entry<'a>(&'a self, call: &'a Call, summary: &'a [u8]) -> audit::Call<'a> {
        audit::Call {
            method: call.method,
            remote: &self.remote,
            certificate: &self.common_name,
            token: token_of(&call.metadata),
            summary,
            code: None,
            revision: 0,
            duration_us: 0,
        }
    }
}

/// Returns the auth token in a call's metadata, or an empty slice if there is none.
fn token_of(metadata: &[u8]) -> &[u8] {
    let mut rest = metadata;
    while let [found, _, low, high, after @ ..] = rest {
        let length = usize::from(u16::from_le_bytes([*low, *high]));
        if *found == tag::TOKEN {
            return &after[..length];
        }
        rest = &after[length..];
    }
    &[]
}

#[cfg(test)]
mod tests {
    use crate::audit::{Audit, AuditPolicy, Lines};
    use crate::edge::batch::reply_kind;
    use crate::edge::http2::tests::Harness;

    #[test]
    fn logs_the_revision_of_a_multipart_response() {
        let path = std::env::temp_dir().join(format!("audited-{}", std::process::id()));
        let rules = AuditPolicy {
            methods: vec![Some(("KV/Range".into(), 0))],
            shapes: vec![vec![]],
            prefixes: vec![],
        };
        let audit = Audit::open(path.clone(), 1 << 20, rules).expect("open");
        let mut harness = Harness::new(|_| {});
        harness.context.audit = Some(Lines::new(audit.clone()));
        harness.unary(1, b"");
        let id = harness.calls()[0];
        let (header, record) = ([0x0a, 2, 0x18, 7], [0x12, 2, 0x18, 1]);
        harness.reply(id, reply_kind::PART, 0, &[header, record].concat(), b"");
        harness.reply(id, reply_kind::LAST_PART, 0, &record, b"");
        harness.reply(id, reply_kind::END, 0, b"", b"");
        harness.context.audit = None;
        audit.close(std::time::Duration::from_secs(300));
        assert_eq!(harness.context.audit_summary_bytes, 0);
        let text = std::fs::read_to_string(&path).expect("read");
        std::fs::remove_file(&path).expect("remove");
        assert!(
            text.contains("\"revision\":7") && text.lines().count() == 1,
            "{text}"
        );
    }
}
