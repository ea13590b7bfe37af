/** Measurements of a healthy cluster, which tests change in one respect. */
import type { Histogram } from "../metrics.js";
import { measuredFootprint, type Bytes } from "./footprint.js";
import type { Phase, PhaseName, Trial } from "./limits.js";
import { recordBytesPerNode } from "./model.js";
import type { MemberLoad } from "./observer.js";
import type { Findings } from "./verdict.js";

export const GiB = 2 ** 30;
export const base: Bytes = { database: 0, memory: 50e6, keyIndex: 0 };

/** Returns a histogram of 10,000 syncs, of which `slow` took 128 to 256 ms. */
export const syncsWith = (slow: number): Histogram => ({
  count: 10_000,
  sum: 10,
  buckets: [
    [0.001, 10_000 - slow],
    [0.128, 10_000 - slow],
    [0.256, 10_000],
    [Infinity, 10_000],
  ],
});

export const memberWith = (changes: Partial<MemberLoad> = {}): MemberLoad => ({
  name: "a:2379",
  cpuShare: 0.2,
  thread: { name: "apply", share: 0.2 },
  syncs: syncsWith(0),
  ...changes,
});

export const phaseWith = (name: PhaseName, changes: Partial<Phase> = {}): Phase => ({
  name,
  seconds: 30,
  writes: 5000,
  writeP99Ms: 10,
  watchP99Ms: 12,
  sendDelayP99Ms: 1,
  percentiles: { write: [], watch: [] },
  elections: 0,
  bytesPerSecond: 3e6,
  generatorShare: 0.1,
  sharedHostShare: 0.1,
  members: [memberWith()],
  ...changes,
});

export const trialWith = (nodes: number, steady: Partial<Phase> = {}, changes: Partial<Trial> = {}): Trial => ({
  nodes,
  stop: null,
  phases: [phaseWith("warm-up"), phaseWith("steady", steady), phaseWith("compaction")],
  compactionSeconds: 5,
  verifiedEvents: 10_000,
  peak: {
    database: 1.2 * nodes * recordBytesPerNode(335),
    memory: base.memory + 50_000 * nodes,
    keyIndex: 1e4 * nodes,
  },
  historySeconds: 335,
  ...changes,
});

export const findingsWith = (trials: readonly Trial[], changes: Partial<Findings> = {}): Findings => ({
  goal: undefined,
  trials,
  footprint: measuredFootprint(base, trials[0]!),
  ceiling: { nodes: 1e6, space: "database", isAssumed: false },
  roundTripMs: 1,
  failure: null,
  ...changes,
});
