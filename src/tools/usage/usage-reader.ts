/** Assembles the batches of a source into pages and summaries, and chooses the source that the server supports. */
import type { EtcdClient } from "../../client/index.js";
import { bytesText, childPrefixLength } from "../../platform/base/index.js";
import { EtcdError, GrpcCode } from "../../proto/errors/index.js";
import { maintenanceRpc } from "../../proto/index.js";
import { IndexSource } from "./index-source.js";
import { ScanSource } from "./scan-source.js";
import { noUsage, type Batch, type Child, type Query, type Source, type Usage } from "./source.js";

/** Maximum number of groups in a summary, which bounds its memory. */
const groupsMax = 1_000_000;

interface UsageOptions {
  readonly prefix: Uint8Array;
  /** Defaults to "/". */
  readonly separator?: Uint8Array;
  /** Whether to count old revisions and include deleted keys, if the server can. */
  readonly history?: boolean;
  /** Length of a summary's lists of the largest keys, at most 100. Defaults to 0. */
  readonly largest?: number;
  /** Whether stale results are acceptable. They need no quorum. */
  readonly serializable?: boolean;
  /** A `performance.now()` timestamp. A listing that has begun by then is returned as far as it got. */
  readonly deadline: number;
  readonly signal?: AbortSignal;
}

interface PageOptions extends UsageOptions {
  /** Maximum number of children. Must be positive. */
  readonly limit: number;
  /** `next` of the previous page. */
  readonly start?: Uint8Array | null;
}

interface Listing {
  readonly source: Source["name"];
  /** The revision at which the listing began. */
  readonly revision: number;
  readonly hasHistory: boolean;
  /** Whether the user may read only some of the keys under the prefix. The others are not counted. */
  readonly isRestricted: boolean;
  /** Whether the size of any child is extrapolated. */
  readonly isEstimate: boolean;
  /** Whether the deadline or the bounds of a scan cut the listing short. Its last child may then be undercounted. */
  readonly isPartial: boolean;
  readonly children: readonly Child[];
}

/** Groups and single keys, in key order. */
interface UsagePage extends Listing {
  /** The `start` of the next page, or null if this is the last. */
  readonly next: Uint8Array | null;
}

/** All groups under a prefix, largest first. */
export interface UsageSummary extends Listing {
  /** The keys that belong to no group. */
  readonly ungrouped: Usage;
  /** The largest keys at any depth, with their history. Without `history`, the index finds only ungrouped ones. */
  readonly largestKeys: readonly Child[];
  readonly largestUngrouped: readonly Child[];
  /** Even in a partial summary, `keys` covers the whole prefix, and so does `bytes` unless the source is a scan. */
  readonly total: Usage;
}

/** The batches read so far, merged. */
interface Progress {
  readonly source: Source;
  readonly first: Batch;
  readonly children: Child[];
  ungrouped: Usage;
  largestKeys: readonly Child[];
  largestUngrouped: readonly Child[];
  next: Uint8Array | null;
}

export class UsageReader {
  readonly #client: EtcdClient;

  constructor(client: EtcdClient) {
    this.#client = client;
  }

  /** Returns one page of the direct children of a prefix. Throws EtcdError. */
  async children({ limit, start = null, ...options }: PageOptions): Promise<UsagePage> {
    const query = queryOf(options, false);
    const progress = await this.#list(query, start, limit);
    const { children, next } = progress;
    // A child is known to be complete once another follows it, so an incomplete one is left to the next page.
    const length = Math.min(limit, next === null ? children.length : Math.max(1, children.length - 1));
    const isPartial = next !== null && children.length === 1 && children[0]!.isGroup;
    const listing = listingOf(progress, query, children.slice(0, length));
    return { ...listing, isPartial, next: children[length]?.name ?? next };
  }

  /** Returns the sizes of all groups directly under a prefix. Throws EtcdError. */
  async summary(options: UsageOptions): Promise<UsageSummary> {
    const query = queryOf(options, true);
    const progress = await this.#list(query, null, groupsMax);
    const { first, children, ungrouped, largestKeys, largestUngrouped, next } = progress;
    const sum = sumOf([...children, ungrouped]);
    const isPartial = next !== null;
    const total = isPartial ? { ...sum, keys: first.totalKeys ?? sum.keys, bytes: first.totalBytes ?? sum.bytes } : sum;
    const listing = listingOf(progress, query, largestOf(children, Infinity));
    return { ...listing, isPartial, ungrouped, largestKeys, largestUngrouped, total };
  }

  /** Returns the size in use of a member's database, or null if the member does not report it to this user. */
  async inUseBytes({ deadline, signal }: Pick<UsageOptions, "deadline" | "signal">): Promise<number | null> {
    try {
      return (await this.#client.invoke(maintenanceRpc.Status, {}, { deadline, signal })).dbSizeInUse || null;
    } catch (error) {
      if (error instanceof EtcdError) return null;
      throw error;
    }
  }

  /** Reads until there are more than `limit` children, the listing is complete, or a bound is reached. */
  async #list(query: Query, start: Uint8Array | null, limit: number): Promise<Progress> {
    const { source, first } = await this.#begin(query, start);
    const progress: Progress = {
      source,
      first,
      children: [],
      ungrouped: noUsage,
      largestKeys: [],
      largestUngrouped: [],
      next: null,
    };
    append(progress, first, query);
    while (progress.next !== null && progress.children.length <= limit && !source.isExhausted) {
      try {
        append(progress, await source.read(progress.next), query);
      } catch (error) {
        if (!hasCode(error, GrpcCode.DeadlineExceeded)) throw error;
        break;
      }
      if (performance.now() >= query.deadline) break;
    }
    return progress;
  }

  /** Tries the index each time, because the client may have moved to another kind of member. */
  async #begin(query: Query, start: Uint8Array | null): Promise<{ source: Source; first: Batch }> {
    const begin = async (source: Source): Promise<{ source: Source; first: Batch }> => ({
      source,
      first: await source.read(start),
    });
    try {
      return await begin(new IndexSource(this.#client, query));
    } catch (error) {
      if (!hasCode(error, GrpcCode.Unimplemented)) throw error;
      return begin(new ScanSource(this.#client, query));
    }
  }
}

const hasCode = (error: unknown, code: GrpcCode): boolean => error instanceof EtcdError && error.code === code;

function queryOf(options: UsageOptions, groupsOnly: boolean): Query {
  const {
    prefix,
    separator = Buffer.from("/"),
    history = false,
    largest = 0,
    serializable = false,
    deadline,
    signal,
  } = options;
  return { prefix, separator, groupsOnly, history, largest, serializable, deadline, signal };
}

export const largestOf = (children: readonly Child[], count: number): Child[] =>
  children.toSorted((a, b) => weightOf(b) - weightOf(a)).slice(0, count);

function append(progress: Progress, batch: Batch, { prefix, separator, largest }: Query): void {
  const { children } = progress;
  for (const child of batch.children) {
    const last = children.at(-1);
    if (last === undefined || Buffer.compare(last.name, child.name) !== 0) children.push(child);
    else
      children[children.length - 1] = {
        ...last,
        ...sumOf([last, child]),
        isEstimate: last.isEstimate || child.isEstimate,
      };
  }
  progress.ungrouped = sumOf([progress.ungrouped, batch.ungrouped]);
  const ungrouped = batch.largest.filter(({ name }) => childPrefixLength(name, prefix.length, separator) === -1);
  progress.largestKeys = largestOf([...progress.largestKeys, ...batch.largest], largest);
  progress.largestUngrouped = largestOf([...progress.largestUngrouped, ...ungrouped], largest);
  progress.next = batch.next;
}

function listingOf({ source, first }: Progress, query: Query, children: readonly Child[]): Omit<Listing, "isPartial"> {
  return {
    source: source.name,
    revision: first.revision,
    hasHistory: query.history && source.name === "index",
    isRestricted: first.isRestricted,
    isEstimate: children.some(({ isEstimate }) => isEstimate),
    children,
  };
}

export function sumOf(parts: readonly Usage[]): Usage {
  const sum = { ...noUsage };
  for (const { keys, bytes, oldRevisions, oldBytes } of parts) {
    sum.keys += keys;
    sum.bytes += bytes;
    sum.oldRevisions += oldRevisions;
    sum.oldBytes += oldBytes;
  }
  return sum;
}

/** Returns the bytes that keys occupy together with their history. */
export function weightOf({ bytes, oldBytes }: Usage): number {
  return bytes + oldBytes;
}

/** Returns a sentence that accounts for the difference between a summary and the size in use of the database. */
export function remainderText(summary: UsageSummary, prefix: Uint8Array, inUseBytes: number | null): string {
  if (inUseBytes === null) return "The size of the database is unknown.";
  const { total, hasHistory, isRestricted, isPartial } = summary;
  const bytes = inUseBytes - weightOf(total);
  const size = `The database has ${bytesText(inUseBytes)} in use`;
  if (bytes < 0)
    return `${size}, which is ${bytesText(-bytes)} less, because values are compressed or not yet committed to it.`;
  const others = prefix.length > 0 || isRestricted || isPartial ? "other keys, " : "";
  return `${size}. The remaining ${bytesText(bytes)} are ${others}${hasHistory ? "" : "old revisions, "}leases, users and overhead.`;
}

/** Returns a sentence for each way in which a result is not exact or not complete. */
export function caveatsOf({ source, isRestricted, isEstimate, isPartial }: Listing): string[] {
  const cause = source === "scan" ? "The scan reached its limit" : "The listing reached its time or size limit";
  return [
    ...(isRestricted ? ["Only the keys that this user may read are counted."] : []),
    ...(isEstimate
      ? [
          "Some sizes are extrapolated from a sample, which may lack the largest keys, because the server has no index of sizes.",
        ]
      : []),
    ...(isPartial ? [`${cause}, so the result is partial: later keys are missing from it.`] : []),
  ];
}
