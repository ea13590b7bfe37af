/**
 * Reads sizes with Range requests, for servers without the Usage service. Values must be fetched to learn their sizes,
 * so the scan is bounded. Sizes are exact at first. Once that budget is spent, the rest of each group is only counted,
 * and its size is extrapolated from its first keys, so that one large group does not hide those after it.
 */
import type { EtcdClient } from "../../client/index.js";
import { childPrefixLength, prefixEnd } from "../../platform/base/index.js";
import { kvRpc, type RangeRequestInit, type RangeResponse } from "../../proto/index.js";
import { noUsage, type Batch, type Child, type Query, type Source } from "./source.js";

/** How much a scan reads before it starts to extrapolate, and before it stops. */
const exactBudget = { keys: 50_000, bytes: 32e6 };
const totalBudget = { keys: 100_000, bytes: 128e6, requests: 1000 };
/** A page starts small, because values may be large, and grows toward `pageBytes`. */
const pageKeys = { min: 16, max: 2048, growth: 4 };
const pageBytes = 4e6;

const firstKey = Uint8Array.of(0);

export class ScanSource implements Source {
  readonly name = "scan";
  readonly #client: EtcdClient;
  readonly #query: Query;
  /** The time after which sizes are extrapolated regardless of the budget: halfway to the deadline. */
  readonly #exactUntil: number;
  readonly #spent = { keys: 0, bytes: 0, requests: 0 };
  #limit = pageKeys.min;

  constructor(client: EtcdClient, query: Query) {
    this.#client = client;
    this.#query = query;
    this.#exactUntil = (performance.now() + query.deadline) / 2;
  }

  get isExhausted(): boolean {
    const { keys, bytes, requests } = this.#spent;
    return keys >= totalBudget.keys || bytes >= totalBudget.bytes || requests >= totalBudget.requests;
  }

  get #isExact(): boolean {
    const { keys, bytes } = this.#spent;
    return keys < exactBudget.keys && bytes < exactBudget.bytes && performance.now() < this.#exactUntil;
  }

  async read(start: Uint8Array | null): Promise<Batch> {
    const { prefix, separator, groupsOnly } = this.#query;
    const end = prefixEnd(prefix);
    const first = prefix.length === 0 ? firstKey : prefix;
    const key = start !== null && Buffer.compare(start, first) > 0 ? start : first;
    const { header, kvs, more, count } = await this.#range({ key, rangeEnd: end, limit: this.#limit });
    const children = kvs.map((kv): Child => {
      const length = childPrefixLength(kv.key, prefix.length, separator);
      // Copied, so that the result does not keep the values in memory.
      const name = Uint8Array.from(length === -1 ? kv.key : kv.key.subarray(0, length));
      return {
        ...noUsage,
        name,
        isGroup: length !== -1,
        isEstimate: false,
        keys: 1,
        bytes: kv.key.length + kv.value.length,
      };
    });
    const singles = this.#query.largest === 0 ? [] : children;
    const largest = singles.map((child, i) => ({ ...child, name: Uint8Array.from(kvs[i]!.key), isGroup: false }));
    this.#account(children);
    let next: Uint8Array | null = more ? Buffer.concat([kvs.at(-1)!.key, firstKey]) : null;
    const last = children.at(-1);
    if (next !== null && last?.isGroup === true && !this.#isExact) {
      const groupEnd = prefixEnd(last.name);
      const sample = children.filter(({ name }) => Buffer.compare(name, last.name) === 0);
      const { count: keys } = await this.#range({ key: next, rangeEnd: groupEnd, countOnly: true });
      children.push({
        ...last,
        keys,
        bytes: Math.round((keys * bytesIn(sample)) / sample.length),
        isEstimate: keys > 0,
      });
      next = groupEnd.equals(end) ? null : groupEnd;
      this.#limit = pageKeys.min;
    }
    const unlisted = groupsOnly ? children.filter(({ isGroup }) => !isGroup) : [];
    return {
      children: groupsOnly ? children.filter(({ isGroup }) => isGroup) : children,
      ungrouped: { ...noUsage, keys: unlisted.length, bytes: bytesIn(unlisted) },
      largest,
      totalKeys: start === null ? count : null,
      totalBytes: null,
      revision: header?.revision ?? 0,
      isRestricted: false,
      next,
    };
  }

  /** Charges a page to the budget, and chooses the size of the next one. */
  #account(page: readonly Child[]): void {
    const bytes = bytesIn(page);
    this.#spent.keys += page.length;
    this.#spent.bytes += bytes;
    const fitting = Math.floor((pageBytes * page.length) / Math.max(1, bytes));
    this.#limit = Math.max(pageKeys.min, Math.min(fitting, this.#limit * pageKeys.growth, pageKeys.max));
  }

  #range(fields: RangeRequestInit): Promise<RangeResponse> {
    const { serializable, deadline, signal } = this.#query;
    this.#spent.requests++;
    return this.#client.invoke(kvRpc.Range, { ...fields, serializable }, { deadline, signal });
  }
}

function bytesIn(children: readonly Child[]): number {
  return children.reduce((sum, { bytes }) => sum + bytes, 0);
}
