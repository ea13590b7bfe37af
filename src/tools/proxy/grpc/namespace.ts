/** --namespace: all keys of clients stand below a prefix, which they do not see (etcd's clientv3/namespace). */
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
import type { Asker } from "./upstream.js";

type Span = Partial<{ readonly [K in keyof KeySpan]: KeySpan[K] | undefined }>;

/** The first key after all that begin with `prefix`; zero, the end of all keys, when there is none. */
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

  /** Of a client's span the cluster's. */
  inside({ key = new Uint8Array(), rangeEnd = new Uint8Array() }: Span): KeySpan {
    const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
    const end = isOpen ? this.#end : rangeEnd.length === 0 ? rangeEnd : Buffer.concat([this.#prefix, rangeEnd]);
    return { key: Buffer.concat([this.#prefix, key]), rangeEnd: end };
  }

  has(key: Uint8Array): boolean {
    return this.#prefix.equals(key.subarray(0, this.#prefix.length));
  }

  outside(key: Uint8Array): Uint8Array {
    return key.subarray(this.#prefix.length);
  }

  /** Changes the record itself. */
  strip(kv: KeyValue | undefined): void {
    if (kv !== undefined) kv.key = this.outside(kv.key);
  }
}

function refuseEmpty({ key }: Span): void {
  if (key === undefined || key.length === 0) throw new ErrEmptyKey();
}

export class NamespacedKv implements KvStore {
  readonly #below: KvStore;
  readonly #namespace: Namespace;

  constructor(below: KvStore, namespace: Namespace) {
    this.#below = below;
    this.#namespace = namespace;
  }

  async range(request: RangeRequestInit, asker: Asker): Promise<RangeResponse> {
    refuseEmpty(request);
    const response = await this.#below.range({ ...request, ...this.#namespace.inside(request) }, asker);
    this.#stripRange(response);
    return response;
  }

  async put(request: PutRequestInit, asker: Asker): Promise<PutResponse> {
    refuseEmpty(request);
    const response = await this.#below.put({ ...request, key: this.#namespace.inside(request).key }, asker);
    this.#namespace.strip(response.prevKv);
    return response;
  }

  async deleteRange(request: DeleteRangeRequestInit, asker: Asker): Promise<DeleteRangeResponse> {
    refuseEmpty(request);
    const response = await this.#below.deleteRange({ ...request, ...this.#namespace.inside(request) }, asker);
    for (const kv of response.prevKvs) this.#namespace.strip(kv);
    return response;
  }

  async txn(request: TxnRequestInit, asker: Asker): Promise<TxnResponse> {
    const response = await this.#below.txn(this.#txnInside(request), asker);
    this.#stripTxn(response);
    return response;
  }

  #txnInside({ compare = [], success = [], failure = [] }: TxnRequestInit): TxnRequestInit {
    return {
      compare: compare.map((one): CompareInit => ({ ...one, ...this.#namespace.inside(one) })),
      success: success.map((op) => this.#opInside(op)),
      failure: failure.map((op) => this.#opInside(op)),
    };
  }

  #opInside({ request }: RequestOpInit): RequestOpInit {
    switch (request?.case) {
      case "requestRange":
      case "requestDeleteRange": {
        const value = { ...request.value, ...this.#namespace.inside(request.value) };
        return { request: { case: request.case, value } };
      }
      case "requestPut": {
        const value = { ...request.value, key: this.#namespace.inside(request.value).key };
        return { request: { case: request.case, value } };
      }
      case "requestTxn":
        return { request: { case: request.case, value: this.#txnInside(request.value) } };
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
