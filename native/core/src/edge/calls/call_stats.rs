//! Builds the `SLOW` record, which gives JavaScript the details needed to log a slow unary call or to trace a sampled
//! one.

use super::call_table::{Call, MethodKind, ResponseStats};
use super::context::Context;
use crate::edge::batch::call_flag;
use crate::protobuf::{Field, Fields};

/// Maximum number of bytes of a request that are retained for logging. A longer request is truncated.
const REQUEST_BYTES_KEPT: usize = 16 << 10;
/// Maximum total bytes retained for all calls in flight. Beyond it, calls are logged without their request.
const KEPT_BYTES_TOTAL_MAX: usize = 16 << 20;

/// Length of the fixed statistics at the start of the record's payload. The retained request follows them.
const STATS_BYTES: usize = 64;

/// Records the arrival time and size of a complete request message, and retains a prefix of it in case the call is
/// slow.
pub fn record_request(id: u32, message: &[u8], context: &mut Context) {
    let now = context.now;
    let kept = context.request_prefix_bytes + context.elsewhere.request_prefix_bytes;
    let is_logged = context.limits.slow_after != u64::MAX;
    let call = context.calls.at(id);
    call.received = now;
    call.request_bytes = message.len() as u32;
    call.unsampled.0 += 1;
    call.unsampled.1 += message.len() as u64;
    if !is_logged || call.kind.client_streams() {
        return;
    }
    let length = message.len().min(REQUEST_BYTES_KEPT);
    if kept + length <= KEPT_BYTES_TOTAL_MAX {
        call.request_prefix.extend_from_slice(&message[..length]);
        context.request_prefix_bytes += length;
    }
}

/// Returns the payload of the `SLOW` record for a call that completes with status `code`. `response` is the response or
/// its last part, and is empty for an error. Returns `None` if the call was neither slow nor traced, or was already
/// reported.
pub fn slow_record(
    call: &mut Call,
    (response, code): (&[u8], u8),
    now: u64,
    slow_after: u64,
) -> Option<Vec<u8>> {
    // The clock is read once per loop iteration, and a call can start and finish within one. Count at least 1
    // microsecond.
    let took = now.saturating_sub(call.received).max(1);
    let is_traced = call.flags & call_flag::TRACED != 0;
    if (took < slow_after && !is_traced)
        || !call.started
        || call.is_reported
        || call.kind != MethodKind::Unary
    {
        return None;
    }
    call.is_reported = true;
    let length = call.parts.len() + response.len();
    add_response_stats(&mut call.part_stats, response);
    let mut payload = Vec::with_capacity(STATS_BYTES + call.request_prefix.len());
    payload.extend_from_slice(&took.to_le_bytes());
    payload.extend_from_slice(&call.request_bytes.to_le_bytes());
    payload.extend_from_slice(&(length as u32).to_le_bytes());
    for value in call.part_stats {
        payload.extend_from_slice(&value.to_le_bytes());
    }
    payload.extend_from_slice(&u64::from(code).to_le_bytes());
    payload.extend_from_slice(&call.request_prefix);
    Some(payload)
}

/// Updates `stats` with the next fields of a response.
pub fn add_response_stats(stats: &mut ResponseStats, fields: &[u8]) {
    for field in Fields(fields) {
        match field.tag {
            0x10 => stats[0] = field.value,
            0x20 => stats[1] = field.value,
            0x12 => stats[2] += 1,
            0x1a => stats[3] += 1,
            0x0a => stats[4] = header_revision(field.bytes),
            _ => {}
        }
    }
}

/// Returns the revision in a response's header, which must be the first field. Returns 0 if there is no header.
pub fn revision_of(message: &[u8]) -> u64 {
    match Fields(message).next() {
        Some(Field {
            tag: 0x0a, bytes, ..
        }) => header_revision(bytes),
        _ => 0,
    }
}

fn header_revision(header: &[u8]) -> u64 {
    Fields(header)
        .find(|field| field.tag == 0x18)
        .map_or(0, |field| field.value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extracts_response_stats_among_other_fields() {
        let stats_of = |message: &[u8]| {
            let mut stats = ResponseStats::default();
            add_response_stats(&mut stats, message);
            stats
        };
        let range = [
            0x0a, 2, 0x18, 7, 0x12, 3, 0x10, 9, 0x20, 0x12, 0, 0x20, 0xac, 2,
        ];
        assert_eq!(stats_of(&range), [0, 300, 2, 0, 7]);
        let (mut stats, (start, rest)) = (ResponseStats::default(), range.split_at(9));
        add_response_stats(&mut stats, start);
        add_response_stats(&mut stats, rest);
        assert_eq!(stats, stats_of(&range), "in parts");
        let txn = [0x0a, 0, 0x10, 1, 0x1a, 1, 0, 0x1a, 0];
        assert_eq!(stats_of(&txn), [1, 0, 0, 2, 0]);
        assert_eq!(stats_of(&[0x10, 1, 0x0a, 200, 1]), [1, 0, 0, 0, 0]);
        assert_eq!(stats_of(&[0x20, 0xff]), [0; 5]);
        assert_eq!(stats_of(&[0x0b, 0x10, 1]), [0; 5]);
        assert_eq!((revision_of(&range), revision_of(&txn)), (7, 0));
        assert_eq!((revision_of(&[]), revision_of(&[0x0a, 9, 0x18])), (0, 0));
    }

    #[test]
    fn reports_a_call_once_and_only_if_it_is_slow_or_traced() {
        let mut call = Call {
            started: true,
            received: 10,
            request_bytes: 3,
            request_prefix: b"abc".to_vec(),
            ..Call::default()
        };
        assert_eq!(slow_record(&mut call, (&[], 0), 14, 5), None);
        let payload = slow_record(&mut call, (&[0x10, 1], 9), 15, 5).expect("slow");
        assert_eq!(payload[STATS_BYTES - 8], 9);
        assert_eq!(payload[..8], 5_u64.to_le_bytes());
        assert_eq!(payload[8..17], [3, 0, 0, 0, 2, 0, 0, 0, 1]);
        assert_eq!(payload[STATS_BYTES..], *b"abc");
        assert_eq!(slow_record(&mut call, (&[], 0), 20, 5), None);
        call.is_reported = false;
        assert!(
            slow_record(&mut call, (&[], 0), 10, 1).is_some(),
            "a call lasts at least 1 microsecond"
        );
        (call.is_reported, call.flags) = (false, call_flag::TRACED);
        assert!(slow_record(&mut call, (&[], 0), 11, 5).is_some(), "traced");
    }
}
