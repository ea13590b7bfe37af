/**
 * Checks that a database's records form a consistent history: no revision after the last compaction is missing, each
 * record's create revision and version follow from the earlier records of its key, and every attached lease exists.
 */
import { latin1Of } from "../../platform/base/index.js";
import type { Backend, BackendEntry, RecordVisitor } from "../backend/index.js";
import type { HistoryOptions } from "./contract.js";
import { KeyIndex } from "./key-index.js";
import { KeyValueReader } from "./key-value.js";
import { readRevisions } from "./restore.js";

const slice = { records: 1_000, bytes: 4 << 20 } as const;
/** Maximum number of problems reported. */
const problemsMax = 20;

interface StoredHistory extends Pick<HistoryOptions, "yield"> {
  readonly backend: Pick<Backend, "get" | "scanRecords">;
  /** The entries of the `lease` bucket. */
  readonly leases: Iterable<BackendEntry>;
}

/** Returns a description of each problem found, or an empty list if the history is consistent. */
export async function findHistoryProblems(history: StoredHistory): Promise<readonly string[]> {
  const { backend, yield: yieldNow, leases } = history;
  const { compactRevision } = readRevisions(backend, 0);
  const checker = new HistoryChecker(compactRevision);
  const position = { main: 0, sub: 0 };
  while (checker.problems.length < problemsMax && backend.scanRecords(position, slice, checker)) await yieldNow();
  checker.checkLeases(new Set(Array.from(leases, ({ key }) => Buffer.from(key).toString("hex"))));
  return checker.problems.slice(0, problemsMax);
}

class HistoryChecker implements RecordVisitor {
  readonly problems: string[] = [];
  readonly #compactRevision: number;
  readonly #index = new KeyIndex();
  readonly #record = new KeyValueReader();
  /** Maps each key that currently has a lease (in latin1) to its lease ID (in hex). */
  readonly #leases = new Map<string, string>();
  #main: number;
  #sub = 0;

  constructor(compactRevision: number) {
    this.#compactRevision = compactRevision;
    // An empty store is at revision 1.
    this.#main = Math.max(1, compactRevision);
  }

  visit(main: number, sub: number, tombstone: boolean, bytes: Uint8Array, start: number, end: number): void {
    if (main > this.#compactRevision) this.#checkContiguous(main, sub);
    // A restore that bumps the revision leaves an empty record at the new revision.
    if (start === end) return;
    this.#record.read(bytes, start, end);
    if (tombstone) this.#tombstone(main, sub);
    else this.#put(main, sub);
  }

  /** Checks that this revision directly follows the previous one. */
  #checkContiguous(main: number, sub: number): void {
    const isNext = sub === 0 ? main === this.#main + 1 : main === this.#main && sub === this.#sub + 1;
    if (!isNext)
      this.problems.push(`revision ${main}.${sub} comes after ${this.#main}.${this.#sub}: revisions are missing`);
    this.#main = main;
    this.#sub = sub;
  }

  #tombstone(main: number, sub: number): void {
    const { bytes, keyStart, keyEnd } = this.#record;
    if (main > this.#compactRevision && !this.#index.get(bytes, keyStart, keyEnd, Infinity))
      this.#report(main, sub, "is deleted, but did not exist");
    this.#index.restoreTombstone(bytes, keyStart, keyEnd, main, sub);
    if (this.#leases.size > 0) this.#leases.delete(this.#key());
  }

  #put(main: number, sub: number): void {
    const { bytes, keyStart, keyEnd, createRevision, modRevision, version, leaseLow, leaseHigh } = this.#record;
    if (modRevision !== main) this.#report(main, sub, `has the wrong mod revision ${modRevision}`);
    this.#index.restorePut(bytes, keyStart, keyEnd, createRevision, main, sub, version);
    this.#index.get(bytes, keyStart, keyEnd, Infinity);
    const { createMain, version: expected } = this.#index;
    if (createRevision !== createMain || version !== expected) {
      const found = `version ${version} with create revision ${createRevision}`;
      this.#report(main, sub, `is ${found}, but should be version ${expected} with create revision ${createMain}`);
    }
    if (leaseLow !== 0 || leaseHigh !== 0) this.#leases.set(this.#key(), hex(leaseHigh) + hex(leaseLow));
    else if (this.#leases.size > 0) this.#leases.delete(this.#key());
  }

  checkLeases(known: ReadonlySet<string>): void {
    for (const [key, lease] of this.#leases) {
      if (known.has(lease)) continue;
      const text = JSON.stringify(Buffer.from(key, "latin1").toString());
      this.problems.push(
        `the key ${text} belongs to the lease ${lease}, which does not exist, so the key never expires`,
      );
    }
  }

  #key(): string {
    const { bytes, keyStart, keyEnd } = this.#record;
    return latin1Of(bytes, keyStart, keyEnd);
  }

  #report(main: number, sub: number, text: string): void {
    const key = JSON.stringify(Buffer.from(this.#key(), "latin1").toString());
    this.problems.push(`at revision ${main}.${sub} the key ${key} ${text}`);
  }
}

const hex = (half: number): string => half.toString(16).padStart(8, "0");
