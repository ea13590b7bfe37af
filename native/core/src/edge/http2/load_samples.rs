//! Builds the records for load accounting from the responses that `LoadSampler` chooses. `src/api/load/sample.ts`
//! describes the record.

use super::connection::Connection;
use crate::edge::batch::{CallRecord, NAME_BYTES_MAX, call_kind, put_metadata, tag};
use crate::edge::calls::context::Context;
use crate::edge::socket::Socket;
use crate::protobuf::Fields;
use crate::tls::x509::Certificate;

/// Number of leading bytes of the response that a sample contains.
const HEAD_BYTES: usize = 256;
/// The same for the request. It is longer, because a put's lease follows its value.
const REQUEST_HEAD_BYTES: usize = 4096;

impl Connection {
    /// Accounts for a response, or its last part, and for the call's requests since the previous response. `response` is
    /// empty if the call ends without one.
    pub(super) fn sample_load(&self, id: u32, response: &[u8], context: &mut Context) {
        let Some(sampler) = &mut context.load else {
            return;
        };
        let call = context.calls.at(id);
        let (requests, request_bytes) = std::mem::take(&mut call.unsampled);
        let response_bytes = (call.parts.len() + response.len()) as u64;
        if requests == 0 && response_bytes == 0 {
            return;
        }
        let Some(weight) = sampler.weigh(
            call.method,
            request_bytes + response_bytes,
            &mut context.prng,
        ) else {
            return;
        };
        let [deleted, count, ..] = call.part_stats;
        let path = &context.methods[usize::from(call.method)].path;
        let keys = match path.strip_prefix("/etcdserverpb.KV/") {
            Some("Range") => count.max(value_of(response, COUNT)),
            Some("DeleteRange") => deleted.max(value_of(response, DELETED)),
            Some("RangeStream") => count.max(operation_keys(response, 0)),
            Some("Txn") => count.max(txn_keys(response, TXN_DEPTH_MAX)),
            _ => 0,
        };
        let request = head(&call.request_prefix, REQUEST_HEAD_BYTES);
        let mut message = Vec::with_capacity(request.len() + 2 * HEAD_BYTES);
        message.extend_from_slice(&weight.to_le_bytes());
        for value in [
            requests,
            request_bytes,
            response_bytes,
            keys,
            request.len() as u64,
        ] {
            message.extend_from_slice(&(value as f64).to_le_bytes());
        }
        message.extend_from_slice(request);
        message.extend_from_slice(head(response, HEAD_BYTES));
        let record = CallRecord {
            kind: call_kind::SAMPLE,
            flags: call.flags,
            method: call.method,
            metadata: &[&call.metadata[..], &self.origin].concat(),
            message: &message,
            ..CallRecord::default()
        };
        sampler.add(&record);
    }
}

/// Appends the name and expiry of the client's certificate, if it has presented one.
pub fn put_certificate(metadata: &mut Vec<u8>, socket: &Socket) {
    if let Socket::Tls(stream) = socket
        && let Some(Ok(certificate)) = stream.certificate().map(Certificate::parse)
    {
        let name = head(certificate.common_name.as_bytes(), NAME_BYTES_MAX);
        put_metadata(metadata, tag::CERTIFICATE_NAME, name);
        put_metadata(
            metadata,
            tag::CERTIFICATE_EXPIRY,
            certificate.not_after.text.as_bytes(),
        );
    }
}

pub fn head(bytes: &[u8], length_max: usize) -> &[u8] {
    &bytes[..bytes.len().min(length_max)]
}

/// Tags of `RangeResponse.count` and `DeleteRangeResponse.deleted`.
const COUNT: u64 = 0x20;
const DELETED: u64 = 0x10;
const TXN_DEPTH_MAX: u32 = 8;

fn value_of(message: &[u8], tag: u64) -> u64 {
    Fields(message)
        .find(|field| field.tag == tag)
        .map_or(0, |field| field.value)
}

fn txn_keys(response: &[u8], depth: u32) -> u64 {
    Fields(response)
        .filter(|field| field.tag == 0x1a)
        .map(|field| operation_keys(field.bytes, depth))
        .sum()
}

/// Returns the number of keys that a `ResponseOp` covers. A `RangeStreamResponse` has the same first field.
fn operation_keys(operation: &[u8], depth: u32) -> u64 {
    Fields(operation).next().map_or(0, |field| match field.tag {
        0x0a => value_of(field.bytes, COUNT),
        0x1a => value_of(field.bytes, DELETED),
        0x22 if depth > 0 => txn_keys(field.bytes, depth - 1),
        _ => 0,
    })
}
