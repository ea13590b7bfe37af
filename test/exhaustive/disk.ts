/** Models what a member stores: its WAL, and its state machine. All values are immutable. */
import { EntryBatch, EntryType } from "../../src/platform/base/index.js";
import {
  ConfChangeType,
  decodeRaftConfChange,
  encodeRaftConfChange,
  type ConfState,
  type HardState,
} from "../../src/proto/index.js";
import type { Snapshot } from "../../src/raft/index.js";

/** The Raft log starts after this entry, which has term 1. */
export const baseIndex = 1;

/** The state machine. Its `data` lists the term of each applied entry after `baseIndex`. */
export type Machine = Snapshot;

export interface Disk {
  readonly hardState: HardState;
  readonly snapshot: Machine;
  /** The entries after the snapshot, one per batch. */
  readonly entries: readonly EntryBatch[];
}

/** A change of the voters. It is joint if it concerns more than one member. */
export interface Change {
  readonly promote?: readonly number[];
  readonly remove?: readonly number[];
  readonly autoLeave?: boolean;
}

/** Returns the terms of the entries after `baseIndex`, including those that the snapshot covers. */
export const termsOf = ({ snapshot, entries }: Disk): number[] => [
  ...snapshot.data,
  ...entries.map(({ term }) => term),
];

/** Returns the term of entry `index` in a result of `termsOf`, or 0 if there is no such entry. */
export const termAt = (terms: readonly number[], index: number): number =>
  index === baseIndex ? 1 : (terms[index - baseIndex - 1] ?? 0);

export const singleEntries = (batches: readonly EntryBatch[]): EntryBatch[] =>
  batches.flatMap((batch) =>
    Array.from(batch.types, (_, i) => batch.slice(batch.firstIndex + i, batch.firstIndex + i)),
  );

export const isConfChange = ({ types }: EntryBatch): boolean => types[0] !== EntryType.Normal;

export function withEntries({ snapshot, entries }: Disk, hardState: HardState, added: readonly EntryBatch[]): Disk {
  const kept = entries.filter(({ firstIndex }) => firstIndex < (added[0]?.firstIndex ?? Infinity));
  return { hardState, snapshot, entries: [...kept, ...added] };
}

export function compacted(disk: Disk, snapshot: Machine): Disk {
  if (snapshot.index <= disk.snapshot.index) return disk;
  return { ...disk, snapshot, entries: disk.entries.filter(({ firstIndex }) => firstIndex > snapshot.index) };
}

/**
 * Returns the proposal for a change, or for the end of a joint configuration. The change is JSON in the context field
 * of a raftpb.ConfChange, so that a follower can forward it.
 */
export function changeProposal(change: Change | "leave"): EntryBatch {
  const data = change === "leave" ? new Uint8Array() : encodeChange(change);
  return EntryBatch.single({ term: 0, index: 0, type: EntryType.ConfChange, data });
}

function encodeChange(change: Change): Uint8Array {
  const { promote = [], remove = [] } = change;
  const isRemoval = remove.length === 1 && promote.length === 0;
  const removal = isRemoval ? { type: ConfChangeType.RemoveNode, nodeId: BigInt(remove[0]!) } : {};
  return encodeRaftConfChange({ ...removal, context: Buffer.from(JSON.stringify(change)) });
}

/** Returns the configuration after a change entry. A change that does not fit the configuration is rejected. */
function changed(from: ConfState, data: Uint8Array): ConfState {
  if (data.length === 0) return { ...from, votersOutgoing: [], autoLeave: false };
  const {
    promote = [],
    remove = [],
    autoLeave = false,
  } = JSON.parse(Buffer.from(decodeRaftConfChange(data).context!).toString()) as Change;
  const isUnchanged = (id: bigint): boolean => ![...promote, ...remove].includes(Number(id));
  const voters = [...from.voters.filter(isUnchanged), ...promote.map(BigInt)].sort((a, b) => Number(a - b));
  if (from.votersOutgoing.length > 0 || voters.length === 0) return from;
  const votersOutgoing = promote.length + remove.length > 1 ? from.voters : [];
  return { ...from, voters, learners: from.learners.filter(isUnchanged), votersOutgoing, autoLeave };
}

export function withApplied({ index, confState, data }: Machine, entry: EntryBatch): Machine {
  if (entry.firstIndex !== index + 1) throw new Error(`apply in order: entry ${entry.firstIndex} follows ${index}`);
  return {
    index: entry.firstIndex,
    term: entry.term,
    confState: isConfChange(entry) ? changed(confState, entry.bytes) : confState,
    data: Uint8Array.of(...data, entry.term),
  };
}
