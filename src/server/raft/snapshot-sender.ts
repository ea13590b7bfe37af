/**
 * Sends snapshots to followers that need entries which the Raft log no longer has. Limits the number of concurrent
 * transfers and reports each outcome to Raft. Thread: main. Performs no I/O of its own.
 */
import type { Logger } from "../../platform/base/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { PeerNetwork, SnapshotBytes } from "../../peer/index.js";
import type { RaftNode, Snapshot, SnapshotMessage } from "../../raft/index.js";
import type { LogTruncation } from "../disk/log-truncation.js";

/** Maximum number of concurrent snapshot transfers. */
const inFlightMax = 16;
/** Default for `graceMs`. */
const defaultGraceMs = 30_000;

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
  /**
   * How long a follower that was sent a snapshot may be silent before the Raft log stops retaining the entries that it
   * needs next.
   */
  readonly graceMs?: number | undefined;
  /** Decides whether a follower that was sent a snapshot has caught up with the Raft log. */
  readonly truncation: Pick<LogTruncation, "isNearEnd">;
  readonly nowMs: () => number;
  readonly logger: Logger;
}

/** A follower that is receiving a snapshot, or has received one and not yet caught up. */
interface Receiver {
  /** The follower needs the entries after this index. */
  index: number;
  isSending: boolean;
  /** When the follower last responded or its transfer was last seen in progress. */
  lastActiveMs: number;
}

export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  #inFlight = 0;
  readonly #failures = new Map<bigint, { readonly count: number; readonly lastMs: number }>();
  readonly #receivers = new Map<bigint, Receiver>();

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
  }

  /**
   * Returns the lowest index after which a follower that is catching up from a snapshot still needs entries, or
   * Infinity if there is no such follower. Must be called on every tick.
   */
  neededIndex(node: Pick<RaftNode, "progress" | "log">): number {
    const { nowMs, graceMs = defaultGraceMs, truncation } = this.#options;
    if (this.#receivers.size === 0) return Infinity;
    const progress = node.progress();
    let needed = Infinity;
    for (const [id, receiver] of this.#receivers) {
      const member = progress.find((each) => each.id === id);
      if (receiver.isSending || member?.isActive === true) receiver.lastActiveMs = nowMs();
      const match = member?.match ?? 0;
      const hasCaughtUp = match >= receiver.index && truncation.isNearEnd(match, node.log);
      // A non-leader has no Raft progress for any member and may become leader again, so it keeps tracking the
      // followers that it sent snapshots to.
      const isRemoved = member === undefined && progress.length > 0;
      const isGone = isRemoved || nowMs() - receiver.lastActiveMs > graceMs;
      receiver.index = Math.max(receiver.index, match);
      if (hasCaughtUp || isGone) this.#receivers.delete(id);
      else needed = Math.min(needed, receiver.index);
    }
    return needed;
  }

  /**
   * Called when the Raft log has been truncated up to `index`. Followers that are catching up from a snapshot and
   * needed earlier entries will get another snapshot.
   */
  logCut(index: number): void {
    for (const [id, receiver] of this.#receivers) {
      if (receiver.index >= index) continue;
      this.#receivers.delete(id);
      this.#options.logger.warn(
        "truncated the Raft log before a follower caught up from its snapshot; it will be sent another snapshot",
        { "remote-peer-id": memberIdText(id), "compact-index": index },
      );
    }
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
    const receiver = { index: indexMin, isSending: true, lastActiveMs: nowMs() };
    this.#receivers.set(to, receiver);
    const finish = (result: number | Error): void => this.#finishTransfer(to, term, receiver, result);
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
  #finishTransfer(to: bigint, term: number, receiver: Receiver, result: number | Error): void {
    const { report, logger, nowMs } = this.#options;
    this.#inFlight--;
    receiver.isSending = false;
    if (typeof result === "number") {
      this.#failures.delete(to);
      return report(to, term, result);
    }
    this.#failures.set(to, { count: (this.#failures.get(to)?.count ?? 0) + 1, lastMs: nowMs() });
    // Raft will send another one, which may be newer.
    if (this.#receivers.get(to) === receiver) this.#receivers.delete(to);
    logger.warn("failed to send database snapshot", { to: memberIdText(to), error: String(result) });
    report(to, term, null);
  }
}
