/** Reads a range page by page, at one revision. */
import { Buffer } from "node:buffer";
import { SortOrder, SortTarget, type KeyValue, type RangeRequestInit } from "../../proto/index.js";
import type { Listing, ListOptions } from "./api/keyspace.js";
import { checkInteger } from "./arguments.js";
import { revisionOf, type Rpc } from "./rpc.js";

const defaultPageSize = 1000;
const sortTargets = {
  key: SortTarget.KEY,
  createRevision: SortTarget.CREATE,
  modRevision: SortTarget.MOD,
  version: SortTarget.VERSION,
  value: SortTarget.VALUE,
} as const;

export const sortNames = ["sortBy", "descending"];

export function sortingOf({ sortBy = "key", descending = false }: ListOptions): RangeRequestInit {
  if (!Object.hasOwn(sortTargets, sortBy))
    throw new TypeError(`sortBy must be one of ${Object.keys(sortTargets).join(", ")}`);
  if (typeof descending !== "boolean") throw new TypeError("descending must be a boolean");
  if (sortBy === "key" && !descending) return {};
  return { sortTarget: sortTargets[sortBy], sortOrder: descending ? SortOrder.DESCEND : SortOrder.ASCEND };
}

export class PagedListing<Item> implements Listing<Item> {
  revision = 0;
  readonly #rpc: Rpc;
  readonly #request: RangeRequestInit;
  readonly #options: ListOptions;
  readonly #convert: (kv: KeyValue) => Item | undefined;

  constructor(rpc: Rpc, request: RangeRequestInit, options: ListOptions, convert: (kv: KeyValue) => Item | undefined) {
    checkInteger("limit", options.limit, 0);
    checkInteger("pageSize", options.pageSize, 1);
    checkInteger("revision", options.revision, 1);
    this.#rpc = rpc;
    this.#request = { ...request, ...sortingOf(options) };
    this.#options = options;
    this.#convert = convert;
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Item> {
    for await (const page of this.#pages()) yield* page;
  }

  async toArray(): Promise<Item[]> {
    const items: Item[] = [];
    for await (const page of this.#pages()) for (const item of page) items.push(item);
    return items;
  }

  /** Each page must be consumed before the next is requested. Keys that are left out do not count toward the limit. */
  async *#pages(): AsyncGenerator<Iterable<Item>> {
    const { pageSize = defaultPageSize, serializable } = this.#options;
    let history: AbortSignal | undefined;
    let { revision, limit: remaining = Infinity } = this.#options;
    let { key } = this.#request;
    // A sorted range cannot be continued from a key, so it is read from its start again.
    const isSorted = this.#request.sortOrder !== undefined;
    let offset = 0;
    const convert = this.#convert;
    function* itemsOf(kvs: readonly KeyValue[]): Generator<Item> {
      for (const kv of kvs) {
        const item = convert(kv);
        if (item === undefined) continue;
        yield item;
        if (--remaining === 0) return;
      }
    }
    while (remaining > 0) {
      const limit = isSorted ? 2 * offset + remaining : Math.min(remaining, pageSize);
      const request = { ...this.#request, key, revision, serializable, limit: limit === Infinity ? 0 : limit };
      const response = await this.#rpc.range(request, this.#options);
      // After a restore, the same revision is a different state.
      (history ??= this.#rpc.monitor.current.aborter.signal).throwIfAborted();
      this.revision = revision ??= revisionOf(response);
      yield itemsOf(response.kvs.slice(offset));
      const last = response.kvs.at(-1);
      if (!response.more || last === undefined) return;
      if (isSorted) offset = response.kvs.length;
      else key = Buffer.concat([last.key, Buffer.of(0)]);
    }
  }
}
