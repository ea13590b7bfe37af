//! Delivers reply batches from JavaScript threads to their connections. Each loop iteration delivers all priority
//! replies and a bounded amount of bulk replies.

use super::state::{ClientState, LIVE, Server, mark};
use crate::edge::batch::{
    REPLY_HEADER_BYTES, ReplyRecord, id_base, part_code, reply_kind, thread_of,
};
use crate::edge::calls::call_stats::add_response_stats;
use crate::edge::inbox::Replies;
use std::sync::Arc;

/// Limits on the bulk replies delivered per loop iteration: bytes, and (below) connections, each of which costs a
/// system call. This is about 2 ms of work, which bounds the delay for priority replies and new requests.
const BULK_BYTES_MAX: usize = 1 << 20;
const BULK_CONNECTIONS_MAX: usize = 256;

impl Server {
    /// Handles the inbox: its notices, all priority replies, and then a chunk of the bulk replies.
    pub(super) fn deliver_replies(&mut self) {
        let mut batches = std::mem::take(&mut self.replies);
        let mut inbox = self.shared.inboxes[self.thread].lock();
        std::mem::swap(&mut batches, &mut inbox.priority);
        let notices = std::mem::take(&mut inbox.notices);
        drop(inbox);
        // Notices go first, so that a member that has gone offline does not respond.
        for notice in notices {
            self.handle_notice(notice);
        }
        let mut unlimited = usize::MAX;
        for mut batch in batches.drain(..) {
            if self.adopt_part(&mut batch).is_none() {
                self.prefetch_audit_data(&batch);
                self.deliver_records(&batch, 0, &mut unlimited, usize::MAX);
            }
        }
        self.replies = batches;
        self.deliver_bulk();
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
        // Dequeue the next batch before checking the budget. `is_busy` must see any remaining work, or the thread would
        // go to sleep with replies still queued.
        while let Some(mut batch) =
            (self.bulk.take()).or_else(|| self.shared.inboxes[self.thread].lock().take_bulk())
        {
            let mut at = std::mem::take(&mut self.bulk_start);
            if budget > 0
                && let Some(length) = self.adopt_part(&mut batch)
            {
                budget = budget.saturating_sub(length);
            } else {
                at = self.deliver_records(&batch, at, &mut budget, dirty_max);
            }
            if at < batch.len() {
                (self.bulk, self.bulk_start) = (Some(batch), at);
                return;
            }
        }
    }

    /// If `batch` consists of a single message part, moves its buffer into the call, so that large responses are not
    /// copied. Returns the record's length if it did so.
    fn adopt_part(&mut self, batch: &mut Replies) -> Option<usize> {
        let batch = Arc::get_mut(batch)?;
        let ReplyRecord {
            call_id,
            kind: reply_kind::PART,
            code: code @ (0 | part_code::OPAQUE),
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
        if code != part_code::OPAQUE {
            add_response_stats(&mut call.part_stats, message);
        }
        batch.truncate(end);
        call.parts.push(std::mem::take(batch), REPLY_HEADER_BYTES);
        self.delivered_bytes += length;
        Some(length)
    }

    /// Delivers this thread's records from offset `at` on, until they have used up the `budget` of bytes or `dirty_max`
    /// clients are dirty. Returns the offset of the next record.
    fn deliver_records(
        &mut self,
        records: &[u8],
        mut at: usize,
        budget: &mut usize,
        dirty_max: usize,
    ) -> usize {
        let mut joined = Vec::new();
        while at < records.len() && *budget > 0 && self.dirty.len() < dirty_max {
            let mut record = ReplyRecord::read(&records[at..]).expect("truncated reply batch");
            if thread_of(record.call_id) == self.thread {
                *budget = budget.saturating_sub(record.expanded_length());
                self.delivered_bytes += record.expanded_length();
                if let Some((distance, length)) = record.shared_tail() {
                    record.message.clone_into(&mut joined);
                    joined.extend_from_slice(&records[at - distance..][..length]);
                    (record.kind, record.message) = (reply_kind::MESSAGE, &joined);
                }
                self.deliver(&record);
            }
            at += record.length;
        }
        at
    }

    fn deliver(&mut self, record: &ReplyRecord<'_>) {
        if record.kind == reply_kind::CHANNEL {
            return self.deliver_to_channel(record.call_id - id_base(self.thread), record.message);
        }
        let Some(call) = self.context.calls.get(record.call_id) else {
            return self.handle_late_reply(record);
        };
        let slot = call.connection;
        let client = self.clients[slot as usize].as_mut().expect(LIVE);
        if let ClientState::Http2(connection) = &mut client.state {
            connection.reply(record.call_id, record, &mut self.context);
            mark(&mut client.dirty, &mut self.dirty, slot);
        }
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
    use crate::edge::inbox::Lane;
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
    fn takes_over_the_buffer_of_a_part_in_every_lane() {
        for (lane, code) in [(Lane::Priority, part_code::OPAQUE), (Lane::Ranges, 0)] {
            // The call has no connection, which a delivery by copy would need.
            let (mut server, shared) = server();
            let id = server.context.calls.insert(0).expect("a free slot").0;
            let mut record = records(1);
            record[4..8].copy_from_slice(&id.to_le_bytes());
            record[8..10].copy_from_slice(&[reply_kind::PART, code]);
            shared.push_replies(lane, record);
            server.deliver_replies();
            let parts = &server.context.calls.at(id).parts;
            assert_eq!(parts.len(), 256 - REPLY_HEADER_BYTES);
            assert_eq!(server.delivered_bytes, 256);
        }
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
            server.deliver_records(&record, 0, &mut record.len(), usize::MAX);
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
            shared.push_replies(Lane::Events, records(count));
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
        assert!(shared.inboxes[0].lock().take_bulk().is_none());
    }
}
