//! Delivers reply batches from JavaScript threads to their connections. Each loop iteration delivers all priority
//! replies and a bounded amount of bulk replies.

use super::state::{ClientState, LIVE, Server, mark};
use crate::edge::batch::{REPLY_HEADER_BYTES, ReplyRecord, reply_kind};
use crate::edge::calls::call_stats::add_response_stats;

/// Limits on the bulk replies delivered per loop iteration: bytes, and (below) connections, each of which costs a
/// system call. This is about 2 ms of work, which bounds the delay for priority replies and new requests.
const BULK_BYTES_MAX: usize = 1 << 20;
const BULK_CONNECTIONS_MAX: usize = 256;
/// Maximum capacity that the reply buffer retains after a large batch.
const REPLY_BYTES_KEPT: usize = 4 << 20;

impl Server {
    /// Delivers the queued replies to their connections: all priority replies, and then a chunk of the bulk replies.
    pub(super) fn deliver_replies(&mut self) {
        let mut replies = std::mem::take(&mut self.replies);
        self.shared.take_replies(&mut replies);
        self.prefetch_audit_data(&replies);
        let consumed = self.deliver_records(&replies, usize::MAX, usize::MAX);
        assert!(consumed == replies.len(), "truncated reply batch");
        self.deliver_bulk();
        replies.clear();
        if replies.capacity() > REPLY_BYTES_KEPT {
            replies = Vec::new();
        }
        self.replies = replies;
    }

    /// Prefetches the data for these replies' audit lines into the CPU cache. Doing this in one loop lets the cache
    /// misses overlap.
    fn prefetch_audit_data(&mut self, mut replies: &[u8]) {
        if self.context.audit.is_none() {
            return;
        }
        let mut sum = 0;
        while let Some(record) = ReplyRecord::read(replies) {
            replies = &replies[record.length..];
            let Some(call) = self.context.calls.get(record.call_id) else {
                continue;
            };
            sum ^= call.audit_summaries.first().unwrap_or(&0) ^ call.metadata.first().unwrap_or(&0);
            if let Some(client) = &self.clients[call.connection as usize]
                && let ClientState::Http2(connection) = &client.state
            {
                sum ^= connection.remote.as_bytes().first().unwrap_or(&0);
            }
        }
        std::hint::black_box(sum);
    }

    fn deliver_bulk(&mut self) {
        let dirty_max = self.dirty.len() + BULK_CONNECTIONS_MAX;
        let mut budget = BULK_BYTES_MAX;
        loop {
            // Dequeue the next batch before checking the budget. `is_busy` must see any remaining work, or the thread
            // would go to sleep with replies still queued.
            if self.bulk_start == self.bulk.len() {
                (self.bulk, self.bulk_start) = (self.shared.take_bulk().unwrap_or_default(), 0);
            }
            if self.bulk.is_empty() || budget == 0 || self.dirty.len() >= dirty_max {
                return;
            }
            let mut bulk = std::mem::take(&mut self.bulk);
            if self.bulk_start == 0
                && let Some(consumed) = self.adopt_part(&mut bulk)
            {
                budget = budget.saturating_sub(consumed);
                continue;
            }
            let consumed = self.deliver_records(&bulk[self.bulk_start..], budget, dirty_max);
            assert!(consumed > 0, "truncated reply batch");
            self.bulk = bulk;
            self.bulk_start += consumed;
            budget = budget.saturating_sub(consumed);
        }
    }

    /// If `batch` consists of a single message part, moves its buffer into the call, so that large responses are not
    /// copied. Returns the record's length if it did so.
    fn adopt_part(&mut self, batch: &mut Vec<u8>) -> Option<usize> {
        let ReplyRecord {
            call_id,
            kind: reply_kind::PART,
            code: 0,
            message,
            length,
            ..
        } = ReplyRecord::read(batch)?
        else {
            return None;
        };
        // Adopt only a buffer that is mostly full, because its unused capacity is not accounted for.
        let is_full = message.len() > batch.capacity() / 2;
        let end = REPLY_HEADER_BYTES + message.len();
        let call = self.context.calls.get(call_id)?;
        if length < batch.len() || !is_full || call.end.is_some() {
            return None;
        }
        add_response_stats(&mut call.part_stats, message);
        batch.truncate(end);
        call.parts.push(std::mem::take(batch), REPLY_HEADER_BYTES);
        Some(length)
    }

    /// Delivers records to their connections until `bytes_max` bytes are consumed or `dirty_max` clients are dirty.
    /// Returns the number of bytes consumed.
    fn deliver_records(&mut self, records: &[u8], bytes_max: usize, dirty_max: usize) -> usize {
        let mut rest = records;
        while records.len() - rest.len() < bytes_max && self.dirty.len() < dirty_max {
            let Some(record) = ReplyRecord::read(rest) else {
                break;
            };
            rest = &rest[record.length..];
            if record.kind == reply_kind::CHANNEL {
                self.deliver_to_channel(record.call_id, record.message);
                continue;
            }
            let Some(call) = self.context.calls.get(record.call_id) else {
                self.handle_late_reply(&record);
                continue;
            };
            let slot = call.connection;
            let client = self.clients[slot as usize].as_mut().expect(LIVE);
            let ClientState::Http2(connection) = &mut client.state else {
                continue;
            };
            connection.reply(record.call_id, &record, &mut self.context);
            mark(&mut client.dirty, &mut self.dirty, slot);
        }
        records.len() - rest.len()
    }

    fn deliver_to_channel(&mut self, slot: u32, message: &[u8]) {
        if let Some(Some(client)) = self.clients.get_mut(slot as usize)
            && let ClientState::Http1(splice) = &mut client.state
        {
            splice.receive_on_channel(message);
            self.mark_readable(slot);
        }
    }

    /// Handles a reply to a call that has already ended, which frees the orphan's in-flight slot. If the sender intends
    /// to send more, it gets another `CANCEL`, because the first one may have overtaken the call while the call was
    /// queued.
    fn handle_late_reply(&mut self, record: &ReplyRecord<'_>) {
        if record.kind == reply_kind::GO_AWAY {
            return;
        }
        if record.expects_more() {
            self.context.put_late_cancel_record(record.call_id);
        }
        let Some(slot) = self.context.orphans.remove(&record.call_id) else {
            return;
        };
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        if let ClientState::Http2(connection) = &mut client.state {
            connection.orphan_ended(&mut self.context);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::batch::{call_kind, peek};
    use crate::edge::server::tests::server;

    /// Returns `count` reply records of 256 bytes each, addressed to a call that does not exist.
    fn records(count: usize) -> Vec<u8> {
        let mut record = vec![0; 256];
        record[..4].copy_from_slice(&256u32.to_le_bytes());
        record[4..8].copy_from_slice(&7u32.to_le_bytes());
        record[8] = reply_kind::MESSAGE;
        record[12..16].copy_from_slice(&((256 - REPLY_HEADER_BYTES) as u32).to_le_bytes());
        record.repeat(count)
    }

    #[test]
    fn repeats_the_cancel_if_more_replies_would_follow_for_an_ended_call() {
        let mut server = server().0;
        for (kind, code, is_notified) in [
            (reply_kind::MESSAGE, 0, false),
            (reply_kind::MESSAGE, 1, true),
            (reply_kind::PART, 0, true),
            (reply_kind::PART, 1, false),
            (reply_kind::LAST_PART, 1, true),
            (reply_kind::END, 1, false),
        ] {
            let mut record = records(1);
            record[8..10].copy_from_slice(&[kind, code]);
            server.deliver_records(&record, usize::MAX, usize::MAX);
            let emitted = std::mem::take(&mut server.context.records);
            assert_eq!(peek(&emitted).map(|(_, id)| id), is_notified.then_some(7));
            assert!(!is_notified || emitted[8] == call_kind::CANCEL);
        }
    }

    #[test]
    fn delivers_bulk_replies_in_chunks_and_stays_busy_until_done() {
        let (mut server, shared) = server();
        let chunk = BULK_BYTES_MAX / 256;
        // Some batches end in the middle of a chunk, and some exactly at its end.
        for count in [chunk / 2, 2 * chunk, chunk / 2, chunk, 1] {
            shared.push_replies(&records(count), true);
        }
        let mut iterations = 0;
        loop {
            server.deliver_replies();
            iterations += 1;
            if !server.is_busy() {
                break;
            }
        }
        assert_eq!(iterations, 5);
        assert_eq!(shared.take_bulk(), None);
    }
}
