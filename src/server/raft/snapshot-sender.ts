/**
 * Sends snapshots to followers that need entries which the Raft log no longer has. Limits the number of concurrent
 * transfers and reports each outcome to Raft. Thread: main. Performs no I/O of its own.
 */
import type { Logger } from "../../platform/base/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { PeerNetwork, SnapshotBytes } from "../../peer/index.js";
import type { Message, RawNode } from "../../raft/index.js";
import type { LogTruncation } from "../disk/log-truncation.js";

/** Maximum number of concurrent snapshot transfers (etcd's maxInFlightMsgSnap). */
const inFlightMax = 16;
/** Default for `graceMs` (etcd's releaseDelayAfterSnapshot). */
const defaultGraceMs = 30_000;

/** The store as a file that is ready to be sent. */
export interface OpenSnapshot {
  /** Raft's snapshot message, describing exactly the last entry that the file contains. */
  readonly message: Message;
  readonly bytes: SnapshotBytes;
  readonly size: number;
  /** Releases the file. Called when no more of it will be read. */
  drop(): void;
}

/** Storage for a member's snapshot files: `SnapshotFiles`, or the simulation's equivalent. */
export interface MemberSnapshots {
  /** Opens a snapshot of the current store for the recipient of `message`. */
  open(message: Message, opened: (snapshot: OpenSnapshot | Error) => void): void;
  /** Stores a received snapshot. Resolves once the complete file is on disk, where the apply thread can find it. */
  keep(message: Message, bytes: SnapshotBytes): Promise<void>;
  /** Deletes a stored snapshot that Raft does not need. */
  drop(index: number): Promise<void>;
}

/** After this many consecutive failures, as with a full disk, a follower is sent a snapshot only every `retryMs`. */
const quickAttemptsMax = 5;
const retryMs = 3000;

interface SnapshotSenderOptions {
  readonly snapshots: Pick<MemberSnapshots, "open">;
  readonly network: Pick<PeerNetwork, "sendSnapshot">;
  /** Reports to Raft whether the snapshot was delivered to member `id`. */
  readonly report: (id: bigint, delivered: boolean) => void;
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
   * Infinity if there is no such follower. Must be called on every tick, because Raft's `recentActive` flag is reset
   * frequently.
   */
  neededIndex(node: Pick<RawNode, "status" | "lastIndex" | "indexBeforeNewest">): number {
    const { nowMs, graceMs = defaultGraceMs, truncation } = this.#options;
    if (this.#receivers.size === 0) return Infinity;
    const { progress } = node.status();
    let needed = Infinity;
    for (const [id, receiver] of this.#receivers) {
      const member = progress.find((each) => each.id === id);
      if (receiver.isSending || member?.recentActive === true) receiver.lastActiveMs = nowMs();
      const match = member?.match ?? 0;
      const hasCaughtUp = match >= receiver.index && truncation.isNearEnd(match, node);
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

  /** Sends the snapshot for a MsgSnap from Raft. */
  send(message: Message): void {
    const { snapshots, network, report, logger } = this.#options;
    const { count = 0, lastMs = 0 } = this.#failures.get(message.to) ?? {};
    const isTooSoon = count >= quickAttemptsMax && this.#options.nowMs() - lastMs < retryMs;
    if (isTooSoon || this.#inFlight >= inFlightMax) {
      if (!isTooSoon) logger.warn("dropped a snapshot: too many transfers in flight", { to: memberIdText(message.to) });
      // Deferred because Raft's Ready is still being processed.
      queueMicrotask(() => report(message.to, false));
      return;
    }
    this.#inFlight++;
    const receiver = { index: message.snapshot!.index, isSending: true, lastActiveMs: this.#options.nowMs() };
    this.#receivers.set(message.to, receiver);
    snapshots.open(message, (snapshot) => {
      if (snapshot instanceof Error) return this.#finishTransfer(message.to, receiver, snapshot);
      const fields = {
        "snapshot-index": snapshot.message.snapshot!.index,
        "remote-peer-id": memberIdText(message.to),
        bytes: snapshot.size,
      };
      logger.info("sending database snapshot", fields);
      network.sendSnapshot(snapshot.message, snapshot.bytes, (error) => {
        snapshot.drop();
        if (error === null) logger.info("sent database snapshot", fields);
        this.#finishTransfer(message.to, receiver, error);
      });
    });
  }

  #finishTransfer(to: bigint, receiver: Receiver, error: Error | null): void {
    const { report, logger } = this.#options;
    this.#inFlight--;
    receiver.isSending = false;
    if (error === null) this.#failures.delete(to);
    else {
      this.#failures.set(to, { count: (this.#failures.get(to)?.count ?? 0) + 1, lastMs: this.#options.nowMs() });
      // Raft will send another one, which may be newer.
      if (this.#receivers.get(to) === receiver) this.#receivers.delete(to);
      logger.warn("failed to send database snapshot", { to: memberIdText(to), error: String(error) });
    }
    report(to, error === null);
  }
}
