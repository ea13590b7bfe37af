//! What the audit log is told of calls: unary ones and streams of answers once, streams of requests with each message.

use super::batch::{ReplyRecord, tag};
use super::call_stats::revision_of;
use super::call_table::{Call, MethodKind};
use super::connection::Connection;
use super::context::Context;
use super::server::Server;
use super::traffic::Peer;
use crate::audit;

impl Server {
    /// Brings what the lines of these replies are made of into the processor's cache. It has left that while the calls
    /// waited; asked for in one loop, all of it comes side by side instead of one after the other.
    pub(super) fn fetch_audited(&mut self, mut replies: &[u8]) {
        if self.context.audit.is_none() {
            return;
        }
        let mut sum = 0;
        while let Some(record) = ReplyRecord::read(replies) {
            replies = &replies[record.length..];
            let Some(call) = self.context.calls.get(record.call_id) else {
                continue;
            };
            sum ^= call.shown.first().unwrap_or(&0) ^ call.metadata.first().unwrap_or(&0);
            if let Some(client) = &self.clients[call.connection as usize]
                && let Peer::Http2(connection) = &client.peer
            {
                sum ^= connection.remote.as_bytes().first().unwrap_or(&0);
            }
        }
        std::hint::black_box(sum);
    }
}

impl Connection {
    /// A unary call is answered with `response`, or its last part, or a call has ended.
    pub(super) fn audit_end(&self, id: u32, response: &[u8], code: u8, context: &mut Context) {
        let Some(lines) = &mut context.audit else {
            return;
        };
        let call = context.calls.at(id);
        if !call.started || call.audited || call.kind.client_streams() || !lines.wants(call.method)
        {
            return;
        }
        call.audited = true;
        let call: &Call = call;
        // The header of a long answer was in its first part.
        let [.., revision] = call.part_facts;
        lines.add(&audit::Call {
            code: Some(code),
            revision: revision.max(revision_of(response)),
            took: context.now.saturating_sub(call.received),
            ..self.audited(call, &call.shown)
        });
    }

    /// The client of a stream has sent a message.
    pub(super) fn audit_message(&self, id: u32, message: &[u8], context: &mut Context) {
        let Some(lines) = &mut context.audit else {
            return;
        };
        let call = context.calls.at(id);
        if call.kind.client_streams() && lines.wants(call.method) {
            lines.add(&self.audited(call, message));
        }
    }

    fn audited<'a>(&'a self, call: &'a Call, request: &'a [u8]) -> audit::Call<'a> {
        audit::Call {
            method: call.method,
            remote: &self.remote,
            certificate: &self.common_name,
            token: token_of(&call.metadata),
            request,
            code: None,
            revision: 0,
            took: 0,
        }
    }
}

/// Whether a stream's only request is to be kept until the stream's end.
pub fn keeps_request(kind: MethodKind, method: u16, context: &Context) -> bool {
    let lines = context.audit.as_ref();
    kind == MethodKind::ServerStream && lines.is_some_and(|lines| lines.wants(method))
}

/// The token among a call's metadata; empty without one.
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
    use crate::audit::{Audit, Lines, Rules};
    use crate::edge::batch::reply_kind;
    use crate::edge::tests::Rig;

    #[test]
    fn a_long_answer_has_its_revision() {
        let path = std::env::temp_dir().join(format!("audited-{}", std::process::id()));
        let rules = Rules {
            methods: vec![Some(("KV/Range".into(), 0))],
            shapes: vec![vec![]],
            prefixes: vec![],
        };
        let audit = Audit::open(path.clone(), 1 << 20, rules).expect("open");
        let mut rig = Rig::new(|_| {});
        rig.context.audit = Some(Lines::new(audit.clone()));
        rig.unary(1, b"");
        let id = rig.calls()[0];
        let (header, record) = ([0x0a, 2, 0x18, 7], [0x12, 2, 0x18, 1]);
        rig.reply(id, reply_kind::PART, 0, &[header, record].concat(), b"");
        rig.reply(id, reply_kind::LAST_PART, 0, &record, b"");
        rig.reply(id, reply_kind::END, 0, b"", b"");
        rig.context.audit.take().expect("lines").hand_over();
        audit.close();
        let text = std::fs::read_to_string(&path).expect("read");
        std::fs::remove_file(&path).expect("remove");
        assert!(
            text.contains("\"revision\":7") && text.lines().count() == 1,
            "{text}"
        );
    }
}
