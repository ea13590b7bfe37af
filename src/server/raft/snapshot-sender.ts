/**
 * Sends snapshots to followers that need entries which the log no longer has: a bounded number at a time, each outcome
 * told to Raft. Thread: main. No I/O of its own.
 */
import type { Logger } from "../../platform/base/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { PeerNetwork, SnapshotBytes } from "../../peer/index.js";
import type { Message, RawNode } from "../../raft/index.js";
import type { LogTruncation } from "../disk/log-truncation.js";

/** Snapshots on their way at a time (etcd's maxInFlightMsgSnap). */
const inFlightMax = 16;
/** Likewise its releaseDelayAfterSnapshot. */
const defaultGraceMs = 30_000;

/** The store as a file that is ready to be sent. */
export interface OpenSnapshot {
  /** Raft's message, about the very entry at which the file stands. */
  readonly message: Message;
  readonly bytes: SnapshotBytes;
  readonly size: number;
  /** Nobody reads any more of it. */
  drop(): void;
}

/** A member's snapshots as files: `SnapshotFiles`, or a simulated disk's. */
export interface MemberSnapshots {
  /** Opens the store as it is now, for the member to whom Raft's message goes. */
  open(message: Message, opened: (snapshot: OpenSnapshot | Error) => void): void;
  /** Resolves once the file that came with the message is whole on the disk, where apply finds it. */
  keep(message: Message, bytes: SnapshotBytes): Promise<void>;
  /** Raft does not want the snapshot that was kept. */
  drop(index: number): Promise<void>;
}

interface SnapshotSenderOptions {
  readonly snapshots: Pick<MemberSnapshots, "open">;
  readonly network: Pick<PeerNetwork, "sendSnapshot">;
  /** Tells Raft whether the member has its snapshot. */
  readonly report: (id: bigint, delivered: boolean) => void;
  /** The log keeps what a receiver needs next until it has been silent for so long. */
  readonly graceMs?: number | undefined;
  /** Says who has caught up. */
  readonly truncation: Pick<LogTruncation, "isNearEnd">;
  readonly nowMs: () => number;
  readonly logger: Logger;
}

/** A follower that is sent a snapshot, or was and has not caught up yet. */
interface Receiver {
  /** It goes on behind this entry. */
  index: number;
  isSending: boolean;
  /** When it was last heard from, or sent some of the snapshot. */
  lastActiveMs: number;
}

export class SnapshotSender {
  readonly #options: SnapshotSenderOptions;
  #inFlight = 0;
  readonly #receivers = new Map<bigint, Receiver>();

  constructor(options: SnapshotSenderOptions) {
    this.#options = options;
  }

  /**
   * The entry behind which receivers go on, by what a leader knows of them; Infinity: there are none. To be called at each
   * tick: Raft knows for a moment only whom it has heard from.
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
      // Who does not lead knows of nobody's progress, and may lead again.
      const isRemoved = member === undefined && progress.length > 0;
      const isGone = isRemoved || nowMs() - receiver.lastActiveMs > graceMs;
      receiver.index = Math.max(receiver.index, match);
      if (hasCaughtUp || isGone) this.#receivers.delete(id);
      else needed = Math.min(needed, receiver.index);
    }
    return needed;
  }

  /** The log begins behind entry `index` now: who needs what was before it gets another snapshot. */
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

  /** Sends what Raft has made a MsgSnap of. */
  send(message: Message): void {
    const { snapshots, network, report, logger } = this.#options;
    if (this.#inFlight >= inFlightMax) {
      logger.warn("dropped a snapshot: too many transfers in flight", { to: memberIdText(message.to) });
      // Raft is in the midst of its Ready.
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
    if (error !== null) {
      // Raft will send another one, which may be newer.
      if (this.#receivers.get(to) === receiver) this.#receivers.delete(to);
      logger.warn("failed to send database snapshot", { to: memberIdText(to), error: String(error) });
    }
    report(to, error === null);
  }
}
