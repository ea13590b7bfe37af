/** Tests the counts of paginated lists while keys are created and deleted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../../platform/base/index.js";
import { chooseSeed } from "../../platform/base/seed.test-support.js";
import { emptyRecordView, MemoryBackend } from "../backend/index.js";
import { FoundRecords, KeyValueReader, MvccStore } from "./index.js";

interface Page {
  readonly from: string;
  readonly end: string;
  readonly limit: number;
  readonly revision: number;
}

/** A store, together with the set of its live keys. */
class Harness {
  readonly keys = new Set<string>();
  readonly prng = new SeededPrng(chooseSeed(7));
  readonly store: MvccStore;
  readonly #backend: MemoryBackend;
  #entry = 0;

  private constructor(store: MvccStore, backend: MemoryBackend) {
    this.store = store;
    this.#backend = backend;
  }

  static async open(): Promise<Harness> {
    const backend = new MemoryBackend();
    const harness = new Harness(
      await MvccStore.open({ backend, yield: () => Promise.resolve(), crc32c: () => 0 }),
      backend,
    );
    harness.txn(() => harness.churn(6000));
    return harness;
  }

  txn(changes: () => void): void {
    this.store.begin();
    changes();
    this.store.end();
    this.#backend.endEntry(++this.#entry, 1);
  }

  /** Creates or deletes `changes` random keys. Some are another key plus a zero byte, like the start key of a page. */
  churn(changes: number): void {
    for (let i = 0; i < changes; i++) {
      const key = `${"abc"[this.prng.below(3)]!}/${this.prng.below(2000)}${"\0".repeat(this.prng.below(2))}`;
      const bytes = Buffer.from(key);
      if (this.keys.delete(key)) this.store.deleteKey(bytes, 0, bytes.length);
      else {
        this.keys.add(key);
        this.store.put(bytes, 0, bytes.length, bytes, 0, 0, 0, 0);
      }
    }
  }

  /** Reads one page. `visited` is the work of the scan, in keys. */
  read({ from, end, limit, revision }: Page): { count: number; last: string; visited: number } {
    const bytes = Buffer.from(from + end);
    const offsets = { bytes, keyStart: 0, keyEnd: from.length, endStart: from.length, endEnd: bytes.length };
    const scan = this.store.newRangeScan();
    scan.start({ ...offsets, revision, limit, count: true, countOnly: false });
    const [found, view, kv] = [new FoundRecords(), emptyRecordView(), new KeyValueReader()];
    let visited = 0;
    for (let isDone = false; !isDone; visited += scan.visited) isDone = scan.next(found, 1 + this.prng.below(100));
    if (found.length > 0) this.store.readFoundKey(found, found.length - 1, view);
    kv.readView(view);
    return { count: scan.count, last: Buffer.from(view.bytes.subarray(kv.keyStart, kv.keyEnd)).toString(), visited };
  }
}

const countOf = (keys: Iterable<string>, { from, end }: Page): number =>
  [...keys].filter((key) => key >= from && (end === "\0" || key < end)).length;

test("pages at one revision get their counts without a full scan, however much changes between them", async () => {
  const harness = await Harness.open();
  const limit = 100;
  const lists = ["b", "c", "\0", "\0"].flatMap((end) => {
    harness.txn(() => harness.churn(50));
    const list = { from: "a", end, limit, revision: harness.store.currentRevision, keys: [...harness.keys] };
    // Two clients paginate in lockstep, and read their first page at the current revision.
    return [list, list].map((one) => ({ ...one, from: `${harness.read({ ...one, revision: 0 }).last}\0` }));
  });
  for (let page = 2; page <= 6; page++) {
    harness.txn(() => harness.churn(10_000));
    for (const list of lists) {
      const { count, last, visited } = harness.read(list);
      assert.equal(count, countOf(list.keys, list));
      // About three in ten of the keys in the index existed at that revision.
      assert.ok(count > 5 * limit && visited < 5 * limit, `visited ${visited} keys for a count of ${count}`);
      list.from = `${last}\0`;
      for (const other of [{ from: last }, { from: `${last}\0\0` }, { end: "b/5" }]) {
        assert.equal(harness.read({ ...list, ...other }).count, countOf(list.keys, { ...list, ...other }));
      }
    }
  }
});

test("a count made inside a transaction is not cached for its revision", async () => {
  const harness = await Harness.open();
  const page = { from: "a", end: "\0", limit: 10, revision: 0 };
  harness.txn(() => {
    harness.churn(1);
    page.from = `${harness.read(page).last}\0`;
    harness.churn(501);
  });
  assert.equal(harness.read({ ...page, revision: harness.store.currentRevision }).count, countOf(harness.keys, page));
});
