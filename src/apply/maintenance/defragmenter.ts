/**
 * Serves Defragment calls one at a time. The file is rewritten online: only compaction is blocked.
 *
 * Thread: apply.
 */
import { bytesText, type Clock, durationText, type Logger, type SerialQueue } from "../../platform/base/index.js";
import type { Backend, BackendSizes, CopyPace } from "../../storage/backend/index.js";
import type { Compactor } from "./compactor.js";
import type { FromApply } from "../messages/control.js";
import type { ApplyMetrics } from "../requests/metrics.js";

/** Maximum number of waiting calls. Each one rewrites the whole file. */
const waitingMax = 16;

/** Dependencies of a defragmentation. */
export interface DefragmentOptions {
  readonly backend: Backend;
  readonly metrics: ApplyMetrics;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Database path, for log output. */
  readonly path: string;
}

interface DefragmenterOptions extends DefragmentOptions {
  readonly compactor: Pick<Compactor, "withoutCompaction">;
  /** Serializes defragmentations and snapshot installations. */
  readonly rebuilds: SerialQueue;
  readonly post: (message: FromApply) => void;
  /**
   * Reports the new file size to the main thread, so that a client can write up to the quota as soon as it has the
   * response.
   */
  readonly reportProgress: () => void;
}

export class Defragmenter {
  readonly #options: DefragmenterOptions;
  readonly #waiting: { readonly callId: number; readonly pace: CopyPace }[] = [];
  #running = false;

  constructor(options: DefragmenterOptions) {
    this.#options = options;
  }

  /** Queues a call. Returns false if too many are waiting. ID 0 is the member's own request, which is always queued. */
  enqueue(callId: number, pace: CopyPace = "normal"): boolean {
    if (callId !== 0 && this.#waiting.length >= waitingMax) return false;
    this.#waiting.push({ callId, pace });
    if (!this.#running) void this.#run();
    return true;
  }

  async #run(): Promise<void> {
    const { post, logger, compactor, rebuilds, reportProgress } = this.#options;
    this.#running = true;
    while (this.#waiting.length > 0) {
      const { callId, pace } = this.#waiting.shift()!;
      logger.info("starting defragment");
      post({ type: "defragmenting" });
      let failure: string | null = null;
      try {
        await rebuilds.run(() => compactor.withoutCompaction(() => defragment(this.#options, pace)));
        logger.info("finished defragment");
      } catch (error) {
        failure = (error as Error).message;
        logger.warn("failed to defragment", { error: failure });
      }
      reportProgress();
      post({ type: "defragmented", callId, failure });
    }
    this.#running = false;
  }
}

/** Rewrites the database file. No record may be removed until it finishes. */
async function defragment({ backend, metrics, clock, logger, path }: DefragmentOptions, pace: CopyPace): Promise<void> {
  const startedAt = clock.now();
  const before = backend.sizes();
  logger.info("defragmenting", { path, ...sizeFields(before) });
  metrics.defragmenting(true);
  try {
    await backend.defragment(pace);
  } finally {
    metrics.defragmenting(false);
  }
  const took = clock.now() - startedAt;
  metrics.defragmented(took);
  const after = backend.sizes();
  logger.info("finished defragmenting directory", {
    path,
    "current-db-size-bytes-diff": after.total - before.total,
    "current-db-size-in-use-bytes-diff": after.inUse - before.inUse,
    ...sizeFields(after),
    took: durationText(took),
  });
}

/** Defragments at startup if that would free at least `thresholdBytes`. A threshold of 0 disables this. */
export async function defragmentAtStart(thresholdBytes: number, options: DefragmentOptions): Promise<void> {
  if (thresholdBytes === 0) return;
  const sizes = options.backend.sizes();
  if (sizes.total - sizes.inUse >= thresholdBytes) return defragment(options, "normal");
  options.logger.info("Skipping defragmentation", {
    ...sizeFields(sizes),
    "bootstrap-defrag-threshold-bytes": thresholdBytes,
    "bootstrap-defrag-threshold": bytesText(thresholdBytes),
  });
}

/** Returns the database sizes as etcd's log fields. */
function sizeFields({ total, inUse }: BackendSizes): Record<string, string | number> {
  return {
    "current-db-size-bytes": total,
    "current-db-size": bytesText(total),
    "current-db-size-in-use-bytes": inUse,
    "current-db-size-in-use": bytesText(inUse),
  };
}
