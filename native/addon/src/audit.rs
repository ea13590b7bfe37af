//! N-API bindings for the audit log (`etcd_core::audit`).

use etcd_core::audit::{self, Audit, AuditPolicy, Call, Counts, FieldSpec, Kind, Lines};
use napi::bindgen_prelude::{Error, Result, Uint8Array};
use napi_derive::napi;
use std::sync::Arc;
use std::time::Duration;

/// A logged field of a request.
#[napi(object, use_nullable = true)]
pub struct AuditField {
    pub number: u32,
    pub name: String,
    /// Field type: 0 string, 1 number, 2 ID, 3 message, 4 repeated string, 5 repeated message.
    pub kind: u32,
    /// For a message field, the index of its shape in `EdgeAudit::shapes`.
    pub shape: u32,
}

/// An audited method.
#[napi(object, use_nullable = true)]
pub struct AuditMethod {
    pub name: String,
    pub shape: u32,
}

/// Audit log settings: the destination, and the contents of `etcd_core::audit::AuditPolicy`.
#[napi(object, use_nullable = true)]
pub struct EdgeAudit {
    pub path: String,
    pub bytes_max: f64,
    /// Indexed by method. An element is null if the method is not audited.
    pub methods: Vec<Option<AuditMethod>>,
    pub shapes: Vec<Vec<AuditField>>,
    pub prefixes: Vec<Uint8Array>,
}

/// Opens the audit log. Errors use the same "code|operation|cause" format as `listen_error` in `edge.rs`.
pub fn open_audit(settings: EdgeAudit) -> Result<Arc<Audit>> {
    let methods = settings.methods.into_iter();
    let shapes = settings.shapes.into_iter();
    let policy = AuditPolicy {
        methods: methods
            .map(|method| method.map(|method| (method.name, method.shape as usize)))
            .collect(),
        shapes: shapes
            .map(|parts| parts.into_iter().map(field_spec).collect())
            .collect(),
        prefixes: settings
            .prefixes
            .iter()
            .map(|prefix| prefix.to_vec())
            .collect(),
    };
    let path = settings.path;
    Audit::open(path.clone().into(), settings.bytes_max as u64, policy)
        .map_err(|error| Error::from_reason(format!("EAUDIT|open {path}|{error}")))
}

fn field_spec(part: AuditField) -> FieldSpec {
    FieldSpec {
        number: u64::from(part.number),
        name: part.name,
        kind: match part.kind {
            0 => Kind::Text,
            1 => Kind::Number,
            2 => Kind::Id,
            4 => Kind::Texts,
            5 => Kind::Messages(part.shape as usize),
            _ => Kind::Message(part.shape as usize),
        },
    }
}

/// A finished call of the JSON gateway, or one message of its streams.
#[napi(object, use_nullable = true)]
pub struct AuditedCall {
    pub method: u32,
    pub remote: String,
    pub token: Uint8Array,
    /// Null if the request could not be read.
    pub request: Option<Uint8Array>,
    /// gRPC status. Null for a message of a stream.
    pub code: Option<u32>,
    pub revision: f64,
    pub microseconds: f64,
}

/// Writes the call's line to the audit log, if the call is audited.
#[napi]
pub fn audit_call(call: AuditedCall) {
    let Some(mut lines) = audit::current().map(Lines::new) else {
        return;
    };
    let (method, mut summary) = (call.method as u16, Vec::new());
    if let Some(request) = &call.request
        && !lines.policy().summarize(method, request, &mut summary)
    {
        return;
    }
    lines.add(&Call {
        method,
        remote: &call.remote,
        certificate: "",
        token: &call.token,
        summary: &summary,
        code: call.code.map(|code| code as u8),
        revision: call.revision as u64,
        duration_us: call.microseconds as u64,
    });
}

/// Waits up to `timeout_ms` for queued audit lines to be written. Any remaining lines count as dropped.
#[napi]
pub fn close_audit(timeout_ms: u32) {
    if let Some(audit) = audit::current() {
        audit.close(Duration::from_millis(timeout_ms.into()));
    }
}

/// Records the user that a token belongs to.
#[napi]
pub fn audit_user(token: &[u8], name: String) {
    audit::note_user(token, &name);
}

/// Returns the number of audit lines written and the number dropped.
#[napi]
pub fn audit_counts() -> Vec<f64> {
    let Counts { written, dropped } = audit::current()
        .map(|audit| audit.counts())
        .unwrap_or_default();
    vec![written as f64, dropped as f64]
}
