/** Reduces what a client has experienced to the figures that are compared. Times are from `performance.now()`. */

/** A call that takes longer has failed. It is the default of etcdctl. */
export const callTimeoutMs = 5000;
export const leaseTtlMs = 10_000;

export interface Attempt {
  readonly method: string;
  readonly sentMs: number;
  response?: { readonly atMs: number };
}

export interface CallRecord extends Attempt {
  readonly method: "put" | "get";
  response?: { readonly atMs: number; readonly revision: number };
  error?: string;
}

export interface History {
  readonly calls: CallRecord[];
  /** The events of the watches, by revision. */
  readonly events: Map<number, { readonly key: string; readonly atMs: number }>;
  readonly endedWatches: { readonly key: string; readonly atMs: number; readonly reason: string }[];
  readonly lostLeases: { readonly atMs: number; readonly reason: string }[];
}

/** An acknowledged write to a watched key. */
export interface Write {
  readonly key: string;
  readonly revision: number;
  readonly atMs: number;
}

/** The period from the first fault until the last response, and the writes in it. */
export interface Period {
  readonly startMs: number;
  readonly endMs: number;
  readonly writes: readonly Write[];
}

/** A lower figure is better. */
export const measures = [
  "failedCalls",
  /** The longest time from a put or get until it or a later one has succeeded. */
  "outageMs",
  /** Gets that missed a write which had been acknowledged before they were sent. */
  "staleReads",
  /** 1 if the client has given up on a lease. */
  "lostLeases",
  /** 1 if the cluster has deleted the key of the client's lock. */
  "lostLocks",
  "endedWatches",
  /** Watches that are open, but have not delivered the last write. */
  "silentWatches",
  /** Writes that a watch has omitted, although it delivered later ones. */
  "skippedEvents",
  /** The longest time for which an open watch has not delivered an acknowledged write. */
  "watchDelayMs",
] as const;

export type Measure = (typeof measures)[number];

export interface Outcome extends Readonly<Record<Measure, number>> {
  readonly calls: number;
  /** The ended watches, with the time since the first fault. */
  readonly watchEnds: readonly { readonly afterMs: number; readonly reason: string }[];
  /** The time from the first fault until the client first gave up on a lease, or null. */
  readonly leaseLostAfterMs: number | null;
  /** The distinct errors of the calls and leases. */
  readonly errors: readonly string[];
}

export function outageMs(calls: readonly Attempt[], endMs: number): number {
  const nextSuccessMs: Record<string, number> = {};
  let longestMs = 0;
  for (const { method, sentMs, response } of calls.toReversed()) {
    nextSuccessMs[method] = Math.min(nextSuccessMs[method] ?? endMs, response?.atMs ?? endMs);
    longestMs = Math.max(longestMs, nextSuccessMs[method] - sentMs);
  }
  return Math.round(longestMs);
}

/** Returns the keys whose watch is open and has not delivered the key's last write. */
export function silentKeys({ events, endedWatches }: History, writes: readonly Write[]): string[] {
  const last = new Map(writes.map(({ key, revision }) => [key, revision]));
  return [...last].flatMap(([key, revision]) =>
    events.has(revision) || endedWatches.some((watch) => watch.key === key) ? [] : [key],
  );
}

export function outcomeOf(history: History, period: Period, busyKey: string, hasLostLock: boolean): Outcome {
  const { events, endedWatches, lostLeases } = history;
  const { startMs, endMs, writes } = period;
  const calls = history.calls.filter(({ sentMs }) => sentMs >= startMs);
  // Both servers reject the calls that happen to be in flight when the guest's role is revoked.
  const failed = calls.filter(({ response, error }) => !response && !error?.includes("revision of auth store is old"));
  const isStale = ({ method, sentMs, response }: CallRecord): boolean =>
    method === "get" &&
    response !== undefined &&
    writes.some(({ key, revision, atMs }) => key === busyKey && atMs < sentMs && revision > response.revision);
  const isSkipped = ({ key, revision }: Write): boolean =>
    !events.has(revision) && [...events].some(([later, event]) => later > revision && event.key === key);
  const delayMs = ({ key, revision, atMs }: Write): number =>
    (events.get(revision)?.atMs ?? endedWatches.find((watch) => watch.key === key)?.atMs ?? endMs) - atMs;
  return {
    calls: calls.length,
    failedCalls: failed.length,
    outageMs: outageMs(calls, endMs),
    staleReads: calls.filter(isStale).length,
    lostLeases: Math.min(1, lostLeases.length),
    lostLocks: Number(hasLostLock),
    endedWatches: endedWatches.length,
    silentWatches: silentKeys(history, writes).length,
    skippedEvents: writes.filter(isSkipped).length,
    watchDelayMs: Math.round(Math.max(0, ...writes.map(delayMs))),
    watchEnds: endedWatches.map(({ atMs, reason }) => ({ afterMs: Math.round(atMs - startMs), reason })),
    leaseLostAfterMs: lostLeases[0] === undefined ? null : Math.round(lostLeases[0].atMs - startMs),
    errors: [
      ...new Set([...failed.map(({ error = "timed out" }) => error), ...lostLeases.map(({ reason }) => reason)]),
    ],
  };
}
