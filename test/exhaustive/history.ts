/**
 * Checks Raft's safety properties (figure 3 of the paper) and the linearizability of reads. They concern everything
 * that has ever happened, including what members forgot in a crash, so the history is part of each state of the search.
 */
import { fingerprint } from "./transparent-raft.js";

/** Something that a member did. `entryTerms` lists the term of each entry of its Raft log, or of the committed part. */
export type Fact =
  | { readonly kind: "elected"; readonly term: number; readonly entryTerms: readonly number[] }
  | { readonly kind: "appended"; readonly position: string; readonly contents: string }
  | {
      readonly kind: "committed";
      readonly term: number;
      readonly entryTerms: readonly number[];
      /** One set of voters, or two in a joint configuration. */
      readonly voterSets: readonly (readonly bigint[])[];
    }
  /** The member has applied the change at `index`, which leaves `voter` without the other voters. */
  | { readonly kind: "leftAlone"; readonly voter: bigint; readonly index: number }
  | { readonly kind: "readStarted"; readonly label: number }
  | { readonly kind: "readConfirmed"; readonly label: number; readonly entries: number };

class Records {
  readonly termsWithLeader: Set<number>;
  /** The data and the preceding term of each entry, by position. */
  readonly entries: Map<string, string>;
  /** The term of each committed entry, and the term in which it was committed. */
  readonly committed: { readonly term: number; readonly inTerm: number }[];
  /** The number of entries that were committed when each read started. */
  readonly reads: Map<number, number>;

  constructor(from?: Records) {
    this.termsWithLeader = new Set(from?.termsWithLeader);
    this.entries = new Map(from?.entries);
    this.committed = [...(from?.committed ?? [])];
    this.reads = new Map(from?.reads);
  }

  add(fact: Fact): void {
    switch (fact.kind) {
      case "elected":
        if (this.termsWithLeader.has(fact.term)) throw new Error(`one leader per term: term ${fact.term} is won twice`);
        if (this.committed.some(({ term, inTerm }, i) => inTerm < fact.term && fact.entryTerms[i] !== term))
          throw new Error(`leader completeness: the leader of term ${fact.term} lacks a committed entry`);
        this.termsWithLeader.add(fact.term);
        return;
      case "appended":
        if ((this.entries.get(fact.position) ?? fact.contents) !== fact.contents)
          throw new Error(`log matching: entry ${fact.position} has two versions`);
        this.entries.set(fact.position, fact.contents);
        return;
      case "committed":
        for (const [i, term] of fact.entryTerms.entries()) {
          const known = (this.committed[i] ??= { term, inTerm: fact.term });
          if (known.term !== term)
            throw new Error(`committed entries never change: term ${known.term} becomes ${term}`);
        }
        return;
      case "leftAlone":
        return;
      case "readStarted":
        this.reads.set(fact.label, this.committed.length);
        return;
      case "readConfirmed":
        if (fact.entries < this.reads.get(fact.label)!)
          throw new Error("linearizable reads: a read misses a committed entry");
    }
  }
}

/** An immutable history. Equal histories that derive from the same empty one are the same object. */
export class History {
  readonly id: number;
  readonly #records: Records;
  readonly #known: Map<string, History>;
  readonly #successors = new Map<Fact, History>();

  constructor(records = new Records(), known = new Map<string, History>()) {
    this.id = known.size;
    this.#records = records;
    this.#known = known;
    known.set(fingerprint(records), this);
  }

  get committedEntries(): number {
    return this.#records.committed.length;
  }

  /** Returns the history with one more fact. Throws if the fact violates a property. */
  with(fact: Fact): History {
    let next = this.#successors.get(fact);
    if (next !== undefined) return next;
    const records = new Records(this.#records);
    records.add(fact);
    next = this.#known.get(fingerprint(records)) ?? new History(records, this.#known);
    this.#successors.set(fact, next);
    return next;
  }
}
