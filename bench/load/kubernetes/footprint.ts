/** Predicts the space that a number of nodes takes in a member, and so the largest size that is safe to run. */
import { compactionPeriodSeconds, recordBytesPerNode } from "./model.js";

export const spaces = ["database", "memory", "keyIndex"] as const;
export type Space = (typeof spaces)[number];
/** A number of bytes for each space, or NaN where it is unknown. Memory excludes the page cache. */
export type Bytes = Readonly<Record<Space, number>>;

export const bytesOf = (of: (space: Space) => number): Bytes => ({
  database: of("database"),
  memory: of("memory"),
  keyIndex: of("keyIndex"),
});

export interface Footprint {
  /** The size at which it was measured, or 0 if it is assumed. */
  readonly nodes: number;
  /** The use without the load. */
  readonly base: Bytes;
  /** The use of each node just before a compaction, when the database holds the history of two periods. */
  readonly perNode: Bytes;
}

export interface Ceiling {
  readonly nodes: number;
  readonly space: Space;
  /** Whether the limit is `memoryAllowanceBytes`, because the real one is unknown. */
  readonly isAssumed: boolean;
}

/** Shares of a limit: the most that a size may be predicted to use, and the use at which a running load is stopped. */
export const shares = { planned: 0.8, stop: 0.9 } as const;
/** Memory that the load may add to a member whose limit is unknown. */
export const memoryAllowanceBytes = 2 ** 30;

const recordBytesMax = recordBytesPerNode(2 * compactionPeriodSeconds);
/** The use per node until it has been measured. The memory allows for etcd 3.5, which retains many Raft entries. */
const cautious: Bytes = { database: 2 * recordBytesMax, memory: 2_000_000, keyIndex: 40_000 };

/** The footprint of etcd-ts from which the manual's table of sizes is computed. */
export const typicalFootprint: Footprint = {
  nodes: 0,
  base: { database: 0, memory: 2 ** 28, keyIndex: Number.NaN },
  perNode: { database: recordBytesMax, memory: 40_000, keyIndex: Number.NaN },
};

export const unmeasuredFootprint = (base: Bytes): Footprint => ({ nodes: 0, base, perNode: bytesOf(() => Number.NaN) });

/** Derives the footprint from the highest use during a load, whose database held `historySeconds` of history. */
export function measuredFootprint(
  base: Bytes,
  { nodes, peak, historySeconds }: { readonly nodes: number; readonly peak: Bytes; readonly historySeconds: number },
): Footprint {
  const perNode = bytesOf((space) => Math.max(0, peak[space] - base[space]) / nodes);
  // The values are incompressible, so a lower reading means that other data was removed during the load.
  const overhead = Math.max(1, perNode.database / recordBytesPerNode(historySeconds));
  return { nodes, base, perNode: { ...perNode, database: overhead * recordBytesMax } };
}

/** Returns the largest size that is predicted to stay within the planned share of every limit. */
export function ceilingOf({ base, perNode }: Footprint, limits: Bytes): Ceiling {
  const ceilings = spaces.map((space) => {
    const isAssumed = space === "memory" && Number.isNaN(limits.memory);
    const room = isAssumed ? memoryAllowanceBytes : shares.planned * limits[space] - (base[space] || 0);
    const nodes = Number.isNaN(room) ? Infinity : Math.floor(Math.max(0, room) / (perNode[space] || cautious[space]));
    return { nodes, space, isAssumed };
  });
  return ceilings.reduce((lowest, each) => (each.nodes < lowest.nodes ? each : lowest));
}

/** Returns the space whose use requires the load to stop at once, if there is one. */
export const exhaustedSpace = (used: Bytes, limits: Bytes): Space | undefined =>
  spaces.find((space) => used[space] > shares.stop * limits[space]);

/** Estimates what each member needs for a size. The memory holds the process and, as page cache, the database. */
export function needsOf(footprint: Footprint, nodes: number): { quotaBytes: number; memoryBytes: number } {
  const needed = ({ base, perNode }: Footprint, space: Space, size: number): number =>
    (base[space] + size * perNode[space]) / shares.planned;
  const quotaBytes = needed(footprint, "database", nodes);
  // Part of the process's memory is fixed, so scaling it down would understate it.
  const measuredBytes = needed(footprint, "memory", Math.max(nodes, footprint.nodes));
  // A short load does not reach the memory that a member needs over time.
  return { quotaBytes, memoryBytes: quotaBytes + Math.max(measuredBytes, needed(typicalFootprint, "memory", nodes)) };
}
