//! Conversions for `etcd_core::audit`.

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
    /// 0 text, 1 number, 2 ID, 3 message, 4 texts, 5 messages
    pub kind: u32,
    /// Index of a message's shape.
    pub shape: u32,
}

/// An audited method.
#[napi(object, use_nullable = true)]
pub struct AuditMethod {
    pub name: String,
    pub shape: u32,
}

/// See `etcd_core::audit::Rules`.
#[napi(object, use_nullable = true)]
pub struct EdgeAudit {
    pub path: String,
    pub bytes_max: f64,
    /// By method index; null if not audited.
    pub methods: Vec<Option<AuditMethod>>,
    pub shapes: Vec<Vec<AuditField>>,
    pub prefixes: Vec<Uint8Array>,
}

/// The error has the form that `edge.rs` gives those of listeners.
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

/// Adds the call's line, if it is audited.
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

/// See `Audit::close`.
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

/// Lines written, and lines dropped.
#[napi]
pub fn audit_counts() -> Vec<f64> {
    let Counts { written, dropped } = audit::current()
        .map(|audit| audit.counts())
        .unwrap_or_default();
    vec![written as f64, dropped as f64]
}
