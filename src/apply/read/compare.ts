/**
 * Evaluates one Compare of a transaction: a single key immediately, a range in time slices.
 *
 * Every key of a range must satisfy the comparison. An empty range is treated as a missing key, whose revisions,
 * version and lease are zero and which has no value.
 */
import { compareBytes } from "../../platform/base/index.js";
import { CompareFields, CompareResult, CompareTarget } from "../../proto/index.js";
import { emptyRecordView } from "../../storage/backend/index.js";
import { FoundRecords, KeyValueReader, type MvccStore, type RangeScan } from "../../storage/mvcc/index.js";
import type { Slice } from "../requests/slice.js";
import { RangePlan } from "./range-plan.js";

export class CompareEvaluator {
  /** Valid once `step` has returned true. */
  result = false;
  readonly #store: MvccStore;
  readonly #scan: RangeScan;
  readonly #plan = new RangePlan();
  /** The records of a range that were found last, and the next one to compare. */
  readonly #found = new FoundRecords();
  #row = 0;
  #isScanned = false;
  #revision = 0;
  readonly #fields = new CompareFields();
  readonly #kv = new KeyValueReader();
  readonly #view = emptyRecordView();

  constructor(store: MvccStore) {
    this.#store = store;
    this.#scan = store.newRangeScan();
  }

  /** Starts evaluating the Compare in `bytes[start, end)` at `revision`. The bytes must stay valid until it is done. */
  start(bytes: Uint8Array, start: number, end: number, revision: number): void {
    this.#fields.read(bytes, start, end);
    this.#revision = revision;
    if (this.#fields.singleKey) return;
    this.#scan.start(this.#plan.forKeys(this.#fields, revision, 0));
    this.#found.clear();
    this.#row = 0;
    this.#isScanned = false;
  }

  /** Continues for at most the rest of a time slice. Returns true when the result is known. */
  step(slice: Slice): boolean {
    if (this.#fields.singleKey) {
      slice.keys--;
      this.result = this.#compareKey(slice);
      return true;
    }
    const found = this.#found;
    while (!slice.isUsedUp) {
      if (this.#row < found.length) {
        this.result = this.#compareRow(this.#row++, slice);
        if (!this.result) return true;
      } else if (this.#isScanned) {
        if (this.#scan.count === 0) this.result = this.#compareMissing();
        return true;
      } else {
        found.clear();
        this.#row = 0;
        this.#isScanned = this.#scan.next(found, slice.keys);
        slice.keys -= this.#scan.visited - found.length;
      }
    }
    return false;
  }

  #indexSuffices(): boolean {
    const { target } = this.#fields;
    return target === CompareTarget.VERSION || target === CompareTarget.CREATE || target === CompareTarget.MOD;
  }

  #compareKey(slice: Slice): boolean {
    const store = this.#store;
    const { bytes, keyStart, keyEnd } = this.#fields;
    if (!store.findKey(bytes, keyStart, keyEnd, this.#revision)) return this.#compareMissing();
    if (!this.#indexSuffices()) return this.#compareRecord(store.foundModRevision, store.foundModSub, slice);
    return this.#compareIndexed(store.foundVersion, store.foundCreateRevision, store.foundModRevision);
  }

  #compareRow(row: number, slice: Slice): boolean {
    const found = this.#found;
    slice.keys--;
    if (!this.#indexSuffices()) return this.#compareRecord(found.modMain(row), found.modSub(row), slice);
    return this.#compareIndexed(found.version(row), found.createMain(row), found.modMain(row));
  }

  #compareIndexed(version: number, create: number, mod: number): boolean {
    const { target } = this.#fields;
    if (target === CompareTarget.VERSION) return this.#compareNumber(version);
    return this.#compareNumber(target === CompareTarget.CREATE ? create : mod);
  }

  #compareMissing(): boolean {
    if (this.#fields.target === CompareTarget.VALUE) return false;
    if (this.#fields.target === CompareTarget.LEASE) return this.#compareLease(0, 0);
    return this.#compareNumber(0);
  }

  #compareRecord(main: number, sub: number, slice: Slice): boolean {
    const kv = this.#kv;
    const { bytes, target, valueStart, valueEnd } = this.#fields;
    this.#store.readRevision(main, sub, this.#view);
    kv.readView(this.#view);
    slice.bytes -= kv.valueEnd - kv.valueStart;
    switch (target) {
      case CompareTarget.VALUE:
        return this.#satisfies(compareBytes(kv.bytes, bytes, valueStart, valueEnd, kv.valueStart, kv.valueEnd));
      case CompareTarget.LEASE:
        return this.#compareLease(kv.leaseLow, kv.leaseHigh | 0);
      default:
        return this.#satisfies(0);
    }
  }

  #compareNumber(actual: number): boolean {
    // An unknown target compares as equal.
    return this.#satisfies(this.#indexSuffices() ? actual - this.#fields.operand : 0);
  }

  /** Lease IDs use all 64 bits. `high` is signed. */
  #compareLease(low: number, high: number): boolean {
    const { operandLow, operandHigh } = this.#fields;
    return this.#satisfies(high === operandHigh ? low - operandLow : high - operandHigh);
  }

  #satisfies(order: number): boolean {
    switch (this.#fields.result) {
      case CompareResult.EQUAL:
        return order === 0;
      case CompareResult.GREATER:
        return order > 0;
      case CompareResult.LESS:
        return order < 0;
      case CompareResult.NOT_EQUAL:
        return order !== 0;
      default:
        return true;
    }
  }
}
