/** Reads a range page by page, at one revision. */
import { Buffer } from "node:buffer";
import type { KeyValue, RangeRequestInit } from "../../proto/index.js";
import type { Listing, ListOptions } from "./api/keyspace.js";
import { checkInteger } from "./arguments.js";
import { revisionOf, type Rpc } from "./rpc.js";

const defaultPageSize = 1000;

export class PagedListing<Item> implements Listing<Item> {
  revision = 0;
  readonly #rpc: Rpc;
  readonly #request: RangeRequestInit;
  readonly #options: ListOptions;
  readonly #convert: (kv: KeyValue) => Item;

  constructor(rpc: Rpc, request: RangeRequestInit, options: ListOptions, convert: (kv: KeyValue) => Item) {
    checkInteger("limit", options.limit, 0);
    checkInteger("pageSize", options.pageSize, 1);
    checkInteger("revision", options.revision, 1);
    this.#rpc = rpc;
    this.#request = request;
    this.#options = options;
    this.#convert = convert;
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Item> {
    for await (const page of this.#pages()) for (const kv of page) yield this.#convert(kv);
  }

  async toArray(): Promise<Item[]> {
    const items: Item[] = [];
    for await (const page of this.#pages()) for (const kv of page) items.push(this.#convert(kv));
    return items;
  }

  async *#pages(): AsyncGenerator<readonly KeyValue[]> {
    const { limit = Infinity, pageSize = defaultPageSize, serializable } = this.#options;
    let history: AbortSignal | undefined;
    let { revision } = this.#options;
    let { key } = this.#request;
    for (let remaining = limit; remaining > 0;) {
      const request = { ...this.#request, key, revision, serializable, limit: Math.min(remaining, pageSize) };
      const response = await this.#rpc.range(request, this.#options);
      // After a restore, the same revision is a different state.
      (history ??= this.#rpc.monitor.current.aborter.signal).throwIfAborted();
      this.revision = revision ??= revisionOf(response);
      yield response.kvs;
      const last = response.kvs.at(-1);
      if (!response.more || last === undefined) return;
      remaining -= response.kvs.length;
      key = Buffer.concat([last.key, Buffer.of(0)]);
    }
  }
}
