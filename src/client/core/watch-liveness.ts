/**
 * Detects a Watch stream that has stopped making progress. Pings cannot, because a proxy acknowledges them itself, and
 * so does a member that no longer applies entries.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { sleep } from "./abort.js";
import type { KeepAliveOptions } from "./keep-alive.js";
import type { WatchStream } from "./watch-stream.js";

export interface LivenessPolicy extends KeepAliveOptions {
  /** Whether to request progress. That advances idle watches, which could otherwise not resume after a compaction. */
  readonly requestsProgress: boolean;
  /** Returns a revision that the cluster is known to have reached. */
  knownRevision?(): number;
}

/** Resolves when the stream has stalled, or `signal` is aborted. */
export async function untilStalled(stream: WatchStream, policy: LivenessPolicy, signal: AbortSignal): Promise<void> {
  const { everyMs, timeoutMs, requestsProgress } = policy;
  const pause = async (ms: number): Promise<boolean> => {
    await sleep(ms, signal);
    // Poll the socket once more, in case this process was the one that stalled.
    await nextTurn();
    return !signal.aborted;
  };
  while (await pause(Math.max(0, everyMs - timeoutMs))) {
    const { bytesRead, revision, emptyResponses } = stream;
    // etcd's gRPC proxy sends old revisions, and logs an error for each progress request.
    const isBehind = stream.acceptsIds && revision < (policy.knownRevision?.() ?? 0);
    if (stream.acceptsIds && requestsProgress) stream.requestProgress();
    const isStalled = (): boolean =>
      stream.bytesRead === bytesRead ||
      (isBehind && stream.emptyResponses > emptyResponses && stream.revision === revision);
    if (!(await pause(timeoutMs))) return;
    if (!isStalled()) continue;
    stream.probe();
    if (!(await pause(timeoutMs)) || isStalled()) return;
  }
}
