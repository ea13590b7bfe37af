/**
 * Divides a member's memory limit among its heaps, buffers, responses and key index (docs/tuning.md#memory-limits).
 *
 * Each queue or buffer has a row in `fullBufferMib`. The edge scales its own by `bufferShare`, in
 * native/core/src/edge/calls/limits.rs. The others get their size from `bufferBytes`:
 *
 *   const bytesMax = bufferBytes("writeQueue");
 *
 * Thread: any. Only a member has a limit. In tools, unit tests and the simulation, every size keeps its full value.
 */
import { getEnvironmentData, setEnvironmentData } from "node:worker_threads";

const mib = 2 ** 20;
/** The lowest limit under which a member starts. */
export const memoryLimitBytesMin = 256 * mib;
/** Memory that does not depend on the limit: the runtime, its threads, and the pages of the program. */
const fixedBytes = 128 * mib;
/** Buffers have their full size from this limit on. */
const fullBuffersLimitBytes = 4096 * mib;
/** Below this limit, time is traded for memory: large reads run one at a time, and heaps are collected more often. */
const smallLimitBytes = 1024 * mib;
/** gRPC's limit on a message, as etcd configures it. */
const grpcMessageBytesMax = 2 ** 31 - 1;

/**
 * Size of each queue and buffer on a large machine. Together they fit the limit. The key index and large responses are
 * limited separately, so a load that fills all three at once would exceed it.
 */
export const fullBufferMib = {
  // Calls that have not been proposed or served yet.
  edgeCalls: 64,
  edgeHttpRequests: 64,
  connectionWindow: 16,
  writeQueue: 256,
  heldCalls: 64,
  handedOverCalls: 192,
  callsBeforeApplyMailbox: 64,
  writesInCheck: 16,
  readsBeforeReadIndex: 64,
  readsBeforeAppliedIndex: 64,
  rangeStreamRequests: 64,
  watchRequests: 64,
  // Proposals and entries. Several of these limits count the same entries.
  leaderlessProposals: 64,
  heldPeerProposals: 64,
  resendableProposals: 64,
  peerStream: 64,
  applyingEntries: 64,
  unappliedEntries: 256,
  raftLog: 256,
  pendingEntries: 64,
  applyMailbox: 64,
  backupEntries: 64,
  replayMailbox: 64,
  // Writes that the database has not committed.
  transaction: 32,
  overlay: 64,
  segmentPool: 16,
  rebuildPool: 64,
  // Responses that clients have not read. Several of these limits count the same responses.
  pendingReplies: 256,
  lateResponses: 32,
  sortedValues: 96,
  shortRangeResponses: 16,
  untrackedWatchResponses: 128,
  watchResponses: 128,
  catchUpResponses: 32,
  gatewayMailbox: 64,
  gatewayResponses: 256,
} as const;

export class MemoryBudget {
  /** Infinity if there is no limit. */
  readonly limitBytes: number;
  /** The fraction of their full size that queues and buffers get. */
  readonly bufferShare: number;
  /**
   * Size of the Raft entries that a member may have proposed, or sent to one follower, without a result. Infinity once
   * buffers have their full size.
   */
  readonly backlogBytesMax: number;
  /** Size of the key index at which writes that add to it are rejected. */
  readonly keyIndexBytesMax: number;
  /** Maximum size of one response, which must be complete in memory before it is sent. */
  readonly responseBytesMax: number;
  /** Total size of the large responses that may be built concurrently. */
  readonly responsesBytesMax: number;
  /** Number of long reads in progress. Each holds references to all its records, which is less than the key index. */
  readonly longReadsMax: number;
  /** Maximum size of a worker thread's JavaScript heap. Infinity leaves it to V8. */
  readonly heapBytesMax: number;
  /** Growth of the process after which all heaps are collected. Infinity leaves it to V8. */
  readonly garbageBytesMax: number;
  /** Maximum size of a scratch buffer that is kept for reuse. It exceeds the default limit on a request. */
  readonly reusedBytesMax: number;
  /** Size of the page cache on which read-ahead may count. In a small one, it evicts more than it loads usefully. */
  readonly cacheBytes: number;

  constructor(limitBytes: number) {
    const usableBytes = Math.max(limitBytes, memoryLimitBytesMin);
    const spareBytes = usableBytes - fixedBytes;
    const isSmall = usableBytes < smallLimitBytes;
    this.limitBytes = limitBytes;
    this.bufferShare = Math.min(1, usableBytes / fullBuffersLimitBytes);
    this.backlogBytesMax = this.bufferShare < 1 ? Math.floor(usableBytes / 64) : Infinity;
    this.keyIndexBytesMax = Math.floor(spareBytes / 4);
    this.responseBytesMax = Math.min(grpcMessageBytesMax, Math.floor(spareBytes / 4));
    this.responsesBytesMax = isSmall ? this.responseBytesMax : Math.floor(spareBytes / 2);
    this.longReadsMax = isSmall ? 1 : 5;
    this.heapBytesMax = this.bufferShare < 1 ? usableBytes / 2 : Infinity;
    this.garbageBytesMax = isSmall ? usableBytes / 16 : Infinity;
    this.reusedBytesMax = (isSmall ? 2 : 4) * mib;
    this.cacheBytes = isSmall ? 0 : limitBytes;
  }
}

/** Key of the limit in the environment data, which all bundles share and worker threads inherit. */
const limitKey = "etcd-ts.memory-limit";

/** Sets the limit for this process. Must be called before the server's modules are loaded and any thread starts. */
export function setMemoryLimit(bytes: number): void {
  setEnvironmentData(limitKey, bytes);
}

/** Returns the budget of this process. */
export function memoryBudget(): MemoryBudget {
  const limitBytes = getEnvironmentData(limitKey);
  return new MemoryBudget(typeof limitBytes === "number" ? limitBytes : Infinity);
}

/** Returns the size of a queue or buffer in this process. */
export function bufferBytes(name: keyof typeof fullBufferMib): number {
  return Math.floor(fullBufferMib[name] * mib * memoryBudget().bufferShare);
}
