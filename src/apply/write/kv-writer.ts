/**
 * Executes puts within an open write transaction, and writes their response bodies. The caller begins and ends the
 * transaction, and writes the rest of the response.
 */
import { ErrKeyNotFound, ErrLeaseNotFound, type EtcdErrorClass } from "../../proto/errors/index.js";
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import { emptyRecordView } from "../../storage/backend/index.js";
import { KeyValueReader, type MvccStore } from "../../storage/mvcc/index.js";
import { noResponse, writeDelimited } from "../requests/response.js";
import type { PutFields } from "../../proto/index.js";
import type { PrefixQuotas } from "./prefix-quotas.js";
import { type KvCounts, newKvCounts } from "../requests/metrics.js";

/** The tag of `PutResponse.prev_kv`. */
export const putPreviousTag = 0x12;

/** The part of the lease table that a put needs. */
interface LeaseLookup {
  /** Returns true if the lease exists. Its int64 ID is given as two halves. */
  has(low: number, high: number): boolean;
}

export interface KvWriterOptions {
  readonly store: MvccStore;
  readonly leases: LeaseLookup;
  readonly tenants: { readonly quotas: PrefixQuotas };
}

export class KvWriter {
  readonly #store: MvccStore;
  readonly #leases: LeaseLookup;
  readonly #quotas: PrefixQuotas;
  readonly #writer: ReplyBatchWriter;
  readonly #view = emptyRecordView();
  readonly #kv = new KeyValueReader();
  readonly counts: KvCounts;

  /** Several writers may share one `counts`, the operation counters behind etcd_mvcc_*_total. */
  constructor({ store, leases, tenants }: KvWriterOptions, writer: ReplyBatchWriter, counts: KvCounts = newKvCounts()) {
    this.#store = store;
    this.#leases = leases;
    this.#quotas = tenants.quotas;
    this.#writer = writer;
    this.counts = counts;
  }

  /**
   * Validates a put against the store's current state, and returns an error or null. If all puts of the request pass,
   * call `checkPrefixQuotas` next. `requestBytes` is the size of the whole request that contains the put.
   */
  checkPut(fields: PutFields, requestBytes: number): EtcdErrorClass | null {
    if (fields.hasLease && !this.#leases.has(fields.leaseLow, fields.leaseHigh)) return ErrLeaseNotFound;
    const needsKey = fields.ignoreValue || fields.ignoreLease;
    if (needsKey && !this.#store.findKey(fields.bytes, fields.keyStart, fields.keyEnd, 0)) return ErrKeyNotFound;
    this.#quotas.add(fields, requestBytes);
    return null;
  }

  /**
   * Returns an error if the request's validated puts together exceed a prefix quota, or null. Call once per request.
   */
  checkPrefixQuotas(): EtcdErrorClass | null {
    return this.#quotas.checkRequest();
  }

  /** Stores the key, and writes `prev_kv` at offset `at` unless that is `noResponse`. Returns the new offset. */
  put(fields: PutFields, at: number): number {
    const { bytes, keyStart, keyEnd } = fields;
    let { valueStart, valueEnd, leaseLow, leaseHigh } = fields;
    let valueBytes = bytes;
    const view = this.#view;
    if (fields.needsPrevious) this.counts.ranges++;
    const returnsPrevious = at !== noResponse && fields.prevKv;
    const readsPrevious = returnsPrevious || fields.ignoreValue || fields.ignoreLease;
    if (readsPrevious && this.#store.readKey(bytes, keyStart, keyEnd, 0, view)) {
      if (returnsPrevious) at = writeDelimited(this.#writer, at, putPreviousTag, view.bytes, view.start, view.end);
      const kv = this.#kv;
      kv.readView(view);
      if (fields.ignoreValue) {
        valueBytes = view.bytes;
        valueStart = kv.valueStart;
        valueEnd = kv.valueEnd;
      }
      if (fields.ignoreLease) {
        leaseLow = kv.leaseLow;
        leaseHigh = kv.leaseHigh;
      }
    }
    this.#store.put(bytes, keyStart, keyEnd, valueBytes, valueStart, valueEnd, leaseLow, leaseHigh);
    this.counts.puts++;
    this.counts.putBytes += keyEnd - keyStart + valueEnd - valueStart;
    return at;
  }
}
