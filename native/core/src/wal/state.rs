//! The state that results from applying the WAL's records in order. The writer uses it to reject invalid records and to
//! fill segment heads. The scan uses it to detect invalid records on disk.

use super::codec::{
    Entries, HardState, Kind, Malformed, Record, SnapshotMark, put_hard_state, put_record,
    put_segment_head, put_snapshot_mark, read_hard_state, read_snapshot_mark,
};

/// The state of the WAL after a given record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    pub metadata: Vec<u8>,
    pub hard_state: Option<HardState>,
    pub mark: Option<SnapshotMark>,
    pub last_index: u64,
}

/// The effect of an entries record or an installed snapshot's mark that invalidates earlier entries from index `first`
/// on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rewrite {
    pub first: u64,
}

impl LogState {
    pub fn commit(&self) -> u64 {
        self.hard_state.map_or(0, |state| state.commit)
    }

    pub fn mark_index(&self) -> u64 {
        self.mark.as_ref().map_or(0, |mark| mark.index)
    }

    /// Applies a record. Fails if no correct member could have written it at this point.
    pub fn apply(&mut self, record: &Record<'_>) -> Result<Option<Rewrite>, Malformed> {
        match record.kind {
            Kind::Entries => return self.apply_entries(&Entries::read(record)?),
            Kind::HardState => self.apply_hard_state(read_hard_state(record)?)?,
            Kind::SnapshotMark => return self.apply_mark(read_snapshot_mark(record)?),
            Kind::BatchHead | Kind::SegmentHead | Kind::Metadata => {
                return Err(Malformed("unexpected record type"));
            }
        }
        Ok(None)
    }

    fn apply_entries(&mut self, entries: &Entries<'_>) -> Result<Option<Rewrite>, Malformed> {
        let first = entries.first_index;
        if first > self.last_index + 1 {
            return Err(Malformed("entries leave a gap in the log"));
        }
        if first <= self.commit() || first <= self.mark_index() {
            return Err(Malformed("entries overwrite committed entries"));
        }
        let rewrite = (first <= self.last_index).then_some(Rewrite { first });
        self.last_index = entries.last_index();
        Ok(rewrite)
    }

    fn apply_hard_state(&mut self, state: HardState) -> Result<(), Malformed> {
        let old = self.hard_state.unwrap_or_default();
        if state.term < old.term || state.commit < old.commit {
            return Err(Malformed("hard state term or commit index decreases"));
        }
        if state.commit > self.last_index {
            return Err(Malformed(
                "hard state commit index is beyond the last entry",
            ));
        }
        self.hard_state = Some(state);
        Ok(())
    }

    fn apply_mark(&mut self, mark: SnapshotMark) -> Result<Option<Rewrite>, Malformed> {
        if mark.index < self.mark_index() {
            return Err(Malformed("snapshot mark index decreases"));
        }
        let rewrite = if mark.install {
            self.last_index = mark.index;
            Some(Rewrite {
                first: mark.index + 1,
            })
        } else {
            None
        };
        if mark.index > self.last_index {
            return Err(Malformed("snapshot mark is beyond the last entry"));
        }
        // Only committed entries are ever marked, but the commit index may not have been written yet.
        let state = self.hard_state.get_or_insert(HardState {
            term: mark.term,
            ..HardState::default()
        });
        state.commit = state.commit.max(mark.index);
        self.mark = Some(mark);
        Ok(rewrite)
    }

    /// Appends the head records for a new segment of size `segment_bytes`, which repeat this state.
    pub fn put_head(&self, out: &mut Vec<u8>, segment_bytes: u64) {
        put_segment_head(out, segment_bytes, self.last_index);
        put_record(out, Kind::Metadata, 0, 0, &[&self.metadata]);
        if let Some(state) = &self.hard_state {
            put_hard_state(out, state);
        }
        if let Some(mark) = &self.mark {
            // Clear `install`, or the copy would invalidate the entries written after the original.
            put_snapshot_mark(
                out,
                &SnapshotMark {
                    install: false,
                    ..mark.clone()
                },
            );
        }
    }

    /// Reconstructs the state from the records of a segment head.
    pub fn from_head(records: &[Record<'_>]) -> Result<Self, Malformed> {
        let [head, metadata, rest @ ..] = records else {
            return Err(Malformed("truncated segment head"));
        };
        if head.kind != Kind::SegmentHead || metadata.kind != Kind::Metadata {
            return Err(Malformed("no segment head"));
        }
        let mut state = Self {
            metadata: metadata.data.to_vec(),
            last_index: head.index,
            ..Self::default()
        };
        for record in rest {
            if record.kind == Kind::Entries {
                return Err(Malformed("entries in a segment head"));
            }
            state.apply(record)?;
        }
        Ok(state)
    }

    /// Returns whether a segment head's state equals this one. The `install` flag is ignored, because heads never set
    /// it.
    pub fn matches_head(&self, head: &Self) -> bool {
        let mark = |state: &Self| {
            state.mark.clone().map(|mark| SnapshotMark {
                install: false,
                ..mark
            })
        };
        self.metadata == head.metadata
            && self.hard_state == head.hard_state
            && self.last_index == head.last_index
            && mark(self) == mark(head)
    }
}
