/**
 * Sends snapshots to followers that need entries which the Raft log no longer has. Limits the number of concurrent
 * transfers and reports each outcome to Raft. Thread: main. Performs no I/O of its own.
 */
import type { Logger } from "../../platform/base/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { PeerNetwork, SnapshotBytes } from "../../peer/index.js";
import type { RaftNode, Snapshot, SnapshotMessage } from "../../raft/index.js";

/** Maximum number of concurrent snapshot transfers. */
const inFlightMax = 16;

/** The store as a file that is ready to be sent. */
export interface OpenSnapshot {
  /** Describes exactly the last entry that the file contains. */
  readonly snapshot: Snapshot;
  readonly bytes: SnapshotBytes;
  readonly size: number;
  /** Releases the file. Called when no more of it will be read. */
  drop(): void;
}

/** Storage for a member's snapshot files: `SnapshotFiles`, or the simulation's equivalent. */
export interface MemberSnapshots {
  /** Opens a snapshot of the current store in a format that member `to` accepts. `opened` is called later. */
  open(to: bigint, opened: (snapshot: OpenSnapshot | Error) => void): void;
  /** Stores a received snapshot. Resolves once the complete file is on disk, where the apply thread can find it. */
  keep(message: SnapshotMessage, bytes: SnapshotBytes): Promise<void>;
  /** Deletes a stored snapshot that Raft does not need. */
  drop(index: number): Promise<void>;
}

/** After this many consecutive failures, as with a full disk, a follower is sent a snapshot only every `retryMs`. */
const quickAttemptsMax = 5;
const retryMs = 3000;

interface SnapshotSenderOptions {
  readonly id: bigint;
  readonly snapshots: Pick<MemberSnapshots, "open">;
  readonly network: Pick<PeerNetwork, "sendSnapshot">;
  /** Reports the outcome of a transfer to Raft. */
  readonly report: RaftNode["snapshotEnded"];
  readonly nowMs: () => number;
  readonly logger: Logger;
}

export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  #inFlight = 0;
  readonly #failures = new Map<bigint, { readonly count: number; readonly lastMs: number }>();

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
  }

  /** Sends the store to a follower, as the leader of `term`. The store must include the entries up to `indexMin`. */
  send(to: bigint, term: number, indexMin: number): void {
    const { id, snapshots, network, report, logger, nowMs } = this.#options;
    const { count = 0, lastMs = 0 } = this.#failures.get(to) ?? {};
    const isTooSoon = count >= quickAttemptsMax && nowMs() - lastMs < retryMs;
    if (isTooSoon || this.#inFlight >= inFlightMax) {
      if (!isTooSoon) logger.warn("dropped a snapshot: too many transfers in flight", { to: memberIdText(to) });
      // Deferred because Raft is the caller.
      queueMicrotask(() => report(to, term, null));
      return;
    }
    this.#inFlight++;
    const finish = (result: number | Error): void => this.#finishTransfer(to, term, result);
    snapshots.open(to, (file) => {
      if (file instanceof Error) return finish(file);
      const { snapshot } = file;
      if (snapshot.index < indexMin) {
        file.drop();
        return finish(new Error(`the store is only at entry ${snapshot.index}, before the requested snapshot`));
      }
      const fields = { "snapshot-index": snapshot.index, "remote-peer-id": memberIdText(to), bytes: file.size };
      logger.info("sending database snapshot", fields);
      network.sendSnapshot({ kind: "snapshot", from: id, to, term, snapshot }, file.bytes, (error) => {
        file.drop();
        if (error === null) logger.info("sent database snapshot", fields);
        finish(error ?? snapshot.index);
      });
    });
  }

  /** `result` is the index of the delivered snapshot, or the reason for the failure. */
  #finishTransfer(to: bigint, term: number, result: number | Error): void {
    const { report, logger, nowMs } = this.#options;
    this.#inFlight--;
    if (typeof result === "number") {
      this.#failures.delete(to);
      return report(to, term, result);
    }
    this.#failures.set(to, { count: (this.#failures.get(to)?.count ?? 0) + 1, lastMs: nowMs() });
    logger.warn("failed to send database snapshot", { to: memberIdText(to), error: String(result) });
    report(to, term, null);
  }
}
