/**
 * Implements --namespace: all client keys are stored under a prefix that clients do not see (etcd's
 * clientv3/namespace).
 */
import { ErrEmptyKey } from "../../../proto/errors/index.js";
import type {
  CompareInit,
  DeleteRangeRequestInit,
  DeleteRangeResponse,
  KeyValue,
  PutRequestInit,
  PutResponse,
  RangeRequestInit,
  RangeResponse,
  RequestOpInit,
  TxnRequestInit,
  TxnResponse,
} from "../../../proto/index.js";
import type { KvStore } from "./kv-store.js";
import type { KeySpan } from "./range-cache.js";
import type { Caller } from "./upstream.js";

type Span = Partial<{ readonly [K in keyof KeySpan]: KeySpan[K] | undefined }>;

/** Returns the first key after all keys with this prefix, or "\0" (the end of the key space) if there is none. */
function endOf(prefix: Buffer): Buffer {
  const last = prefix.findLastIndex((byte) => byte !== 0xff);
  if (last === -1) return Buffer.of(0);
  const end = Buffer.from(prefix.subarray(0, last + 1));
  end[last]!++;
  return end;
}

export class Namespace {
  readonly #prefix: Buffer;
  readonly #end: Buffer;

  constructor(prefix: string) {
    this.#prefix = Buffer.from(prefix);
    this.#end = endOf(this.#prefix);
  }

  /** Converts a client's key span to the cluster's by adding the prefix. */
  addPrefix({ key = new Uint8Array(), rangeEnd = new Uint8Array() }: Span): KeySpan {
    const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
    const end = isOpen ? this.#end : rangeEnd.length === 0 ? rangeEnd : Buffer.concat([this.#prefix, rangeEnd]);
    return { key: Buffer.concat([this.#prefix, key]), rangeEnd: end };
  }

  has(key: Uint8Array): boolean {
    return this.#prefix.equals(key.subarray(0, this.#prefix.length));
  }

  removePrefix(key: Uint8Array): Uint8Array {
    return key.subarray(this.#prefix.length);
  }

  /** Removes the prefix from the key of `kv`, in place. */
  strip(kv: KeyValue | undefined): void {
    if (kv !== undefined) kv.key = this.removePrefix(kv.key);
  }
}

function rejectEmptyKey({ key }: Span): void {
  if (key === undefined || key.length === 0) throw new ErrEmptyKey();
}

export class NamespacedKv implements KvStore {
  readonly #inner: KvStore;
  readonly #namespace: Namespace;

  constructor(inner: KvStore, namespace: Namespace) {
    this.#inner = inner;
    this.#namespace = namespace;
  }

  async range(request: RangeRequestInit, caller: Caller): Promise<RangeResponse> {
    rejectEmptyKey(request);
    const response = await this.#inner.range({ ...request, ...this.#namespace.addPrefix(request) }, caller);
    this.#stripRange(response);
    return response;
  }

  async put(request: PutRequestInit, caller: Caller): Promise<PutResponse> {
    rejectEmptyKey(request);
    const response = await this.#inner.put({ ...request, key: this.#namespace.addPrefix(request).key }, caller);
    this.#namespace.strip(response.prevKv);
    return response;
  }

  async deleteRange(request: DeleteRangeRequestInit, caller: Caller): Promise<DeleteRangeResponse> {
    rejectEmptyKey(request);
    const response = await this.#inner.deleteRange({ ...request, ...this.#namespace.addPrefix(request) }, caller);
    for (const kv of response.prevKvs) this.#namespace.strip(kv);
    return response;
  }

  async txn(request: TxnRequestInit, caller: Caller): Promise<TxnResponse> {
    const response = await this.#inner.txn(this.#prefixTxn(request), caller);
    this.#stripTxn(response);
    return response;
  }

  #prefixTxn({ compare = [], success = [], failure = [] }: TxnRequestInit): TxnRequestInit {
    return {
      compare: compare.map((one): CompareInit => ({ ...one, ...this.#namespace.addPrefix(one) })),
      success: success.map((op) => this.#prefixOp(op)),
      failure: failure.map((op) => this.#prefixOp(op)),
    };
  }

  #prefixOp({ request }: RequestOpInit): RequestOpInit {
    switch (request?.case) {
      case "requestRange":
      case "requestDeleteRange": {
        const value = { ...request.value, ...this.#namespace.addPrefix(request.value) };
        return { request: { case: request.case, value } };
      }
      case "requestPut": {
        const value = { ...request.value, key: this.#namespace.addPrefix(request.value).key };
        return { request: { case: request.case, value } };
      }
      case "requestTxn":
        return { request: { case: request.case, value: this.#prefixTxn(request.value) } };
      case undefined:
        return {};
    }
  }

  #stripRange(response: RangeResponse): void {
    for (const kv of response.kvs) this.#namespace.strip(kv);
  }

  #stripTxn({ responses }: TxnResponse): void {
    for (const { response } of responses) {
      if (response?.case === "responseRange") this.#stripRange(response.value);
      else if (response?.case === "responsePut") this.#namespace.strip(response.value.prevKv);
      else if (response?.case === "responseTxn") this.#stripTxn(response.value);
      else if (response?.case === "responseDeleteRange")
        for (const kv of response.value.prevKvs) this.#namespace.strip(kv);
    }
  }
}
