/** Implements --namespace: all client keys are stored under a prefix that clients do not see. */
import { ErrEmptyKey } from "../../../proto/errors/index.js";
import { putOp } from "../../../proto/index.js";
import type {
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
/** The fields in which KV responses carry keys. */
type KeyHolder = Partial<RangeResponse & PutResponse & DeleteRangeResponse & TxnResponse>;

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

export class NamespacedKv implements KvStore {
  readonly #inner: KvStore;
  readonly #namespace: Namespace;

  constructor(inner: KvStore, namespace: Namespace) {
    this.#inner = inner;
    this.#namespace = namespace;
  }

  async range(request: RangeRequestInit, caller: Caller): Promise<RangeResponse> {
    return this.#hide(await this.#inner.range(this.#withSpan(requireKey(request)), caller));
  }

  async put(request: PutRequestInit, caller: Caller): Promise<PutResponse> {
    return this.#hide(await this.#inner.put(this.#withKey(requireKey(request)), caller));
  }

  async deleteRange(request: DeleteRangeRequestInit, caller: Caller): Promise<DeleteRangeResponse> {
    return this.#hide(await this.#inner.deleteRange(this.#withSpan(requireKey(request)), caller));
  }

  async txn(request: TxnRequestInit, caller: Caller): Promise<TxnResponse> {
    return this.#hide(await this.#inner.txn(this.#withOps(request), caller));
  }

  #withKey(put: PutRequestInit): PutRequestInit {
    return { ...put, key: this.#namespace.addPrefix(put).key };
  }

  #withSpan<T extends Span>(request: T): T {
    return { ...request, ...this.#namespace.addPrefix(request) };
  }

  #withOps(txn: TxnRequestInit): TxnRequestInit {
    const convert = (op: RequestOpInit): RequestOpInit => {
      const { request } = op;
      if (request === undefined) return op;
      if (request.case === "requestTxn") return { request: { ...request, value: this.#withOps(request.value) } };
      if (request.case === "requestPut") return putOp(this.#withKey(request.value));
      return { request: { ...request, value: this.#withSpan(request.value) } };
    };
    return {
      compare: txn.compare?.map((compare) => this.#withSpan(compare)),
      success: txn.success?.map(convert),
      failure: txn.failure?.map(convert),
    };
  }

  /** Removes the prefix from every key in a response of any kind, in place. */
  #hide<T extends KeyHolder>(response: T): T {
    const { kvs = [], prevKv, prevKvs = [], responses = [] } = response;
    for (const kv of [...kvs, prevKv, ...prevKvs]) this.#namespace.strip(kv);
    for (const op of responses) if (op.response !== undefined) this.#hide(op.response.value);
    return response;
  }
}

function requireKey<T extends Span>(request: T): T {
  if (!request.key?.length) throw new ErrEmptyKey();
  return request;
}
