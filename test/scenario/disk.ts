/** What a member keeps across a crash: its WAL and its last saved state. */
import assert from "node:assert/strict";
import type { EntryBatch } from "../../src/platform/base/index.js";
import type { HardState } from "../../src/proto/index.js";
import { none, type EntriesRead, type RecoveredState, type Snapshot } from "../../src/raft/index.js";
import type { DurableLog } from "../simulation/message-durability.js";
import { split } from "./messages.js";

export interface Write {
  readonly number: number;
  readonly hardState: HardState;
  readonly entries: readonly EntryBatch[];
  readonly snapshot: Snapshot | null;
}

export class Disk implements DurableLog {
  hardState: HardState = { term: 0, vote: none, commit: 0 };
  /** The state machine from which a restart begins. */
  state: Snapshot;
  #prev = { index: 0, term: 0 };
  #entries: EntryBatch[] = [];
  /** The entries up to `#prev` that the WAL still keeps. */
  #kept: EntryBatch[] = [];
  readonly #held = new Set<string>();

  constructor(state: Snapshot) {
    this.state = state;
  }

  get lastIndex(): number {
    return this.#prev.index + this.#entries.length;
  }

  /** Returns whether the entry is in the WAL now, or precedes it. */
  holds(index: number, term: number): boolean {
    return index <= this.#prev.index || this.#entries[index - this.#prev.index - 1]?.term === term;
  }

  hasHeld(index: number, term: number): boolean {
    return this.holds(index, term) || this.#held.has(`${index}/${term}`);
  }

  write({ hardState, entries, snapshot }: Omit<Write, "number">): void {
    assert.ok(hardState.term >= this.hardState.term, "the term in the WAL decreases");
    this.hardState = hardState;
    if (snapshot !== null) {
      this.state = this.#prev = snapshot;
      this.#entries = [];
    }
    for (const entry of split(entries)) {
      const position = entry.firstIndex - this.#prev.index - 1;
      assert.ok(position >= 0 && position <= this.#entries.length, "an entry does not continue the WAL");
      this.#entries.length = position;
      this.#entries.push(entry);
      this.#held.add(`${entry.firstIndex}/${entry.term}`);
    }
    assert.ok(hardState.commit <= this.lastIndex, "the commit index in the WAL is beyond its entries");
  }

  /** Drops the entries that the saved state covers. Those after `releasedIndex` can still be read. */
  compact(releasedIndex: number): void {
    this.#kept.push(...this.#entries.splice(0, this.state.index - this.#prev.index));
    this.#kept = this.#kept.filter(({ firstIndex }) => firstIndex > releasedIndex);
    this.#prev = this.state;
  }

  /** Returns up to three of the entries. */
  read({ firstIndex, lastIndex }: EntriesRead): EntryBatch[] {
    const last = Math.min(lastIndex, firstIndex + 2);
    return this.#kept.filter((entry) => entry.firstIndex >= firstIndex && entry.firstIndex <= last);
  }

  recover(): RecoveredState {
    return {
      hardState: this.hardState,
      prevIndex: this.#prev.index,
      prevTerm: this.#prev.term,
      entries: [...this.#entries],
      appliedIndex: this.state.index,
      confState: this.state.confState,
    };
  }
}
