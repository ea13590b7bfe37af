/**
 * Puts within an open write transaction, and their responses' bodies.
 * Whoever calls has begun the transaction, writes what stands around the body, and ends the transaction.
 */
import { ErrKeyNotFound, ErrLeaseNotFound, type EtcdErrorClass } from "../../proto/errors/index.js";
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import { emptyRecordView } from "../../storage/backend/index.js";
import { KeyValueReader, type MvccStore } from "../../storage/mvcc/index.js";
import { writeDelimited } from "../requests/response.js";
import type { PutFields } from "../../proto/index.js";
import type { PrefixQuotas } from "./prefix-quotas.js";
import { type KvCounts, newKvCounts } from "../requests/metrics.js";

const putPreviousTag = 0x12;

/** What a put must know of leases. */
interface LeaseLookup {
  /** Whether the lease whose int64 ID has these two halves exists. */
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

  /** What several writers do may be counted together. */
  constructor({ store, leases, tenants }: KvWriterOptions, writer: ReplyBatchWriter, counts: KvCounts = newKvCounts()) {
    this.#store = store;
    this.#leases = leases;
    this.#quotas = tenants.quotas;
    this.#writer = writer;
    this.counts = counts;
  }

  /**
   * Why the put must be refused, judged on what the store holds now; if nothing else, `refuseGrowth` is to be asked.
   * `requestBytes`: of the whole request to which it belongs.
   */
  checkPut(fields: PutFields, requestBytes: number): EtcdErrorClass | null {
    if (fields.hasLease && !this.#leases.has(fields.leaseLow, fields.leaseHigh)) return ErrLeaseNotFound;
    const needsKey = fields.ignoreValue || fields.ignoreLease;
    if (needsKey && !this.#store.findKey(fields.bytes, fields.keyStart, fields.keyEnd, 0)) return ErrKeyNotFound;
    this.#quotas.add(fields, requestBytes);
    return null;
  }

  /** Why the request's puts, each of which could be made, must be refused together; to be asked once a request. */
  checkPrefixQuotas(): EtcdErrorClass | null {
    return this.#quotas.checkRequest();
  }

  /** Stores the key. With `at` ≥ 0 the response's `prev_kv` is written there; returns the new `at`. */
  put(fields: PutFields, at: number): number {
    const { bytes, keyStart, keyEnd } = fields;
    let { valueStart, valueEnd, leaseLow, leaseHigh } = fields;
    let valueBytes = bytes;
    const view = this.#view;
    if (fields.needsPrevious) this.counts.ranges++;
    if (fields.needsPrevious && this.#store.readKey(bytes, keyStart, keyEnd, 0, view)) {
      if (at >= 0 && fields.prevKv) {
        at = writeDelimited(this.#writer, at, putPreviousTag, view.bytes, view.start, view.end);
      }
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
