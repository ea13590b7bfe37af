/**
 * Checks that there is space for a write before it is proposed: against --quota-backend-bytes (which the apply thread
 * checks again) and against the free disk space. Either shortage raises a NOSPACE alarm, which stops all writes in
 * the cluster. The one for the disk has its own ID (`diskAlarmIdOf`), and is cleared automatically.
 *
 * A low disk raises the alarm only if no quorum has space. Otherwise the member follows the cluster until it has no space
 * for an entry, and then goes offline (withdrawal/health.ts).
 *
 * A delete needs space too, for its tombstones. It is rejected if it would leave none for a compaction.
 *
 * A serving learner raises no alarm for its quota either. It only rejects its own clients' writes.
 *
 * Thread: main.
 */
import { Quota, requestCost, type ActiveAlarm } from "../../apply/index.js";
import type { EntryBatch } from "../../platform/base/index.js";
import { ErrNoSpace } from "../../proto/errors/index.js";
import { AlarmType, RequestField } from "../../proto/index.js";
import { none, type Append, type Proposal } from "../../raft/index.js";
import { diskAlarmIdOf } from "../../state/membership/index.js";
import type { KeyRange } from "../../storage/mvcc/index.js";
import type { MemberDependencies } from "../member/member-dependencies.js";
import type { ClusterView } from "../cluster/cluster-view.js";
import type { Publisher } from "../cluster/publisher.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Proposals } from "../requests/proposals.js";
import type { Symptoms } from "../withdrawal/symptoms.js";
import type { Withdrawal } from "../withdrawal/withdrawal.js";
import type { DiskSpace } from "./disk-space.js";

type Dependencies = Pick<
  MemberDependencies,
  | "config"
  | "logger"
  | "apply"
  | "identity"
  | "replies"
  | "nowMs"
  | "alarmBoard"
  | "disk"
  | "unblocked"
  | "stateChanged"
> & {
  readonly view: Pick<ClusterView, "isServingLearner">;
  readonly withdrawal: Pick<Withdrawal, "isQuorumFull" | "arePeersFull">;
  readonly symptoms: Pick<Symptoms, "droppedForSpace">;
  readonly raft: Pick<RaftLoop, "leader" | "isLeader" | "commitIndex" | "lastIndex">;
  readonly requests: { readonly proposals: Pick<Proposals, "heldBytes"> };
};

/** How often a member clears an alarm that it may have raised while it could not apply entries. */
const blindClearsMax = 10;
/** Upper estimate of the bytes of a key's tombstone per byte that the key takes in the key index. */
const tombstoneBytesPerIndexByte = 3;
/** Limit on the tombstones of a delete if only the peers are full, so that this member's own space says nothing. */
const tombstoneBytesForPeersMax = 256 << 10;
/** The first byte of each kind of entry that can add data. */
const addingTags = [RequestField.Put, RequestField.Txn, RequestField.LeaseGrant].map((field) => field * 8 + 2);

export class SpaceGuard {
  readonly #dependencies: Dependencies;
  readonly #publisher: Pick<Publisher, "raiseNoSpace" | "updateDiskAlarm">;
  readonly #timeoutMs: number;
  readonly #quota: Quota;
  readonly #disk: DiskSpace | undefined;
  #alarms: readonly ActiveAlarm[];
  /** Whether the member has dropped entries since its disk became low. It may then have any number of entries to catch up. */
  #hasDropped = false;
  /** The first entry that the Raft log lacked when the member last dropped new entries, and since when it has. */
  #missing = { index: 0, sinceMs: 0 };
  #isFallingBehind = false;
  /** The value of `#needsAlarm` that was last acted on. */
  #neededAlarm = false;
  #blindClears = 0;
  /** When a write found the disk congested, or null if a tick has since found that it is not. */
  #congestedSinceMs: number | null = null;
  /** Since when writes have been held because the disk is low, or null if they are not. */
  #holdingSinceMs: number | null = null;
  /** Calls that will be rejected as soon as the alarm is active, in order of deadline. */
  #pendingRejections: { readonly callId: number; readonly untilMs: number }[] = [];

  /** `timeoutMs` is the maximum time that a call waits for the alarm before it is rejected anyway. */
  constructor(
    dependencies: Dependencies,
    publisher: Pick<Publisher, "raiseNoSpace" | "updateDiskAlarm">,
    timeoutMs: number,
    alarms: readonly ActiveAlarm[],
  ) {
    this.#dependencies = dependencies;
    this.#publisher = publisher;
    this.#timeoutMs = timeoutMs;
    this.#alarms = alarms;
    this.#quota = new Quota(dependencies.config.quotaBackendBytes, () => dependencies.apply.progress.dbSize);
    this.#disk = dependencies.disk;
    this.#disk?.onPoll(() => this.#updateDiskAlarm());
  }

  /** The cluster's active alarms. */
  get alarms(): readonly ActiveAlarm[] {
    return this.#alarms;
  }

  /**
   * Whether the member has no space for the leader's next entry, and may be about to go offline. This lasts for at most
   * half of the request timeout, because it stays online if no quorum commits without it. A change calls `stateChanged`.
   */
  get isFallingBehind(): boolean {
    return this.#isFallingBehind;
  }

  /** Whether one more request could exceed the quota. */
  get isNearQuota(): boolean {
    return !this.#quota.allows(this.#dependencies.config.maxRequestBytes);
  }

  /** If true, requests that add data must wait until `unblocked` is called. */
  get holdsWrites(): boolean {
    return this.#waitsForFlush || this.#waitsForDecision;
  }

  /** Whether writes wait for a congested disk. If that takes half of the request timeout, the estimate decides. */
  get #waitsForFlush(): boolean {
    const sinceMs = this.#congestedSinceMs;
    return sinceMs !== null && !this.#disk!.isLow && this.#dependencies.nowMs() - sinceMs < this.#timeoutMs / 2;
  }

  /**
   * Whether writes wait because they would use up the space that the alarm and the deletes may need. After half of the
   * request timeout, they are rejected instead.
   */
  get #waitsForDecision(): boolean {
    if (!this.#isUndecided) return false;
    const now = this.#dependencies.nowMs();
    return now - (this.#holdingSinceMs ??= now) < this.#timeoutMs / 2;
  }

  /** Whether the disk is low, and the member has yet to raise the alarm or to leave the writes to another leader. */
  get #isUndecided(): boolean {
    if (this.#disk?.isLow !== true) return false;
    const { raft, withdrawal } = this.#dependencies;
    const { isQuorumFull } = withdrawal;
    return isQuorumFull === null || (!isQuorumFull && (raft.isLeader || raft.leader === none));
  }

  /** Returns whether the entries of a peer's append or proposal can be stored. If so, they are counted as in flight. */
  admits({ kind, entries }: Append | Proposal): boolean {
    if (this.#disk === undefined) return true;
    // The last of the space is kept from puts, unless the alarm rejects them when they are applied.
    const isRecovering = this.#neededAlarm && (this.hasNoSpaceAlarm || !entries.some(mayAddData));
    if (kind === "proposal") return !this.#waitsForDecision && this.#disk.admitEntries(entries, isRecovering);
    if (this.#disk.admitEntries(entries, isRecovering)) return true;
    const { raft, symptoms, nowMs } = this.#dependencies;
    // These entries may include an alarm that the previous run proposed.
    if (!this.#hasDropped) this.#blindClears = blindClearsMax;
    this.#hasDropped = true;
    const index = raft.lastIndex + 1;
    if (index !== this.#missing.index && index <= (entries.at(-1)?.lastIndex ?? 0))
      this.#missing = { index, sinceMs: nowMs() };
    this.#updateFallingBehind();
    if (this.#disk.settle(raft.commitIndex)) symptoms.droppedForSpace();
    return false;
  }

  #updateFallingBehind(): void {
    const { raft, nowMs, stateChanged } = this.#dependencies;
    const { index, sinceMs } = this.#missing;
    const isFallingBehind =
      this.#hasDropped && raft.lastIndex < index && nowMs() - sinceMs < this.#timeoutMs / 2 && !this.#needsAlarm;
    if (isFallingBehind === this.#isFallingBehind) return;
    this.#isFallingBehind = isFallingBehind;
    stateChanged();
  }

  /** Whether the disk is low, and the cluster cannot do without this member. */
  get #needsAlarm(): boolean {
    return this.#disk?.isLow === true && this.#dependencies.withdrawal.isQuorumFull === true;
  }

  /** Called when a change to the alarms has been applied. */
  alarmsChanged(alarms: readonly ActiveAlarm[]): void {
    this.#alarms = alarms;
    if (this.#isReportedRaised) this.#rejectDueCalls(Infinity);
  }

  /**
   * Rejects the calls that have waited a full request timeout for the alarm. Without a leader, it may never become
   * active.
   */
  tick(): void {
    this.#hasDropped &&= this.#disk?.isLow === true;
    this.#updateFallingBehind();
    if (this.#needsAlarm !== this.#neededAlarm) this.#updateDiskAlarm();
    if (this.#pendingRejections.length > 0) this.#rejectDueCalls(this.#dependencies.nowMs());
    if (this.#congestedSinceMs !== null) this.#checkCongestion(this.#disk!);
    if (this.#holdingSinceMs === null || this.#waitsForDecision) return;
    if (!this.#isUndecided) this.#holdingSinceMs = null;
    this.#dependencies.unblocked();
  }

  #checkCongestion(disk: DiskSpace): void {
    if (disk.isCongested) void disk.poll();
    else this.#congestedSinceMs = null;
    if (!this.#waitsForFlush) this.#dependencies.unblocked();
  }

  /**
   * Fails a call that exceeds the quota with ErrNoSpace. The response waits for the alarm so that, as in etcd, a client
   * that gets the error finds the alarm active.
   */
  rejectWithNoSpace(callId: number): void {
    const { nowMs, replies, withdrawal } = this.#dependencies;
    if (!this.#mayRaise || this.#isUndecided || (withdrawal.arePeersFull && !this.#needsAlarm))
      replies.error(callId, new ErrNoSpace());
    else this.#pendingRejections.push({ callId, untilMs: nowMs() + this.#timeoutMs });
  }

  /** Called when the apply thread has applied a write that exceeds the quota. */
  appliedBeyondQuota(): void {
    if (this.#mayRaise) this.#publisher.raiseNoSpace();
  }

  /** Rejects the waiting calls whose deadline is at or before `timeMs`. */
  #rejectDueCalls(timeMs: number): void {
    const waiting = this.#pendingRejections.findIndex(({ untilMs }) => untilMs > timeMs);
    const due = this.#pendingRejections.splice(0, waiting === -1 ? Infinity : waiting);
    for (const { callId } of due) this.#dependencies.replies.error(callId, new ErrNoSpace());
  }

  /**
   * Returns whether a request would take the database over its quota, or needs space while the disk is nearly full. If
   * so, NOSPACE is raised for this member, and the caller must respond with `rejectWithNoSpace`. `field` is the
   * request's field in InternalRaftRequest, and `bytes[start, end)` is its message, which must be well formed.
   * `extraBytes` is the space above the quota that containment grants.
   */
  isOutOfSpace(field: number, bytes: Uint8Array, start: number, end: number, extraBytes = 0): boolean {
    const { requests, withdrawal } = this.#dependencies;
    if (this.#disk?.isCongested === true) this.#congestedSinceMs ??= this.#dependencies.nowMs();
    // A write that waits is checked again when it is released.
    const isAdmitted =
      this.#waitsForFlush || this.#disk?.admitWrite(end - start, requests.proposals.heldBytes) !== false;
    const isDiskLow =
      withdrawal.arePeersFull || (!isAdmitted && (this.#needsAlarm || (this.#isUndecided && !this.#waitsForDecision)));
    if (!isDiskLow && this.#quota.allowsAny(end - start)) return false;
    const cost = requestCost(field, bytes, start, end);
    // `#updateDiskAlarm` proposes the alarm, on the members whose disks are low.
    if (isDiskLow && cost > 0) return true;
    if (this.#quota.allows(cost, extraBytes)) return false;
    if (this.#dependencies.view.isServingLearner) return true;
    this.#dependencies.logger.warn("message exceeded backend quota; raising alarm", {
      "quota-size-bytes": this.#dependencies.config.quotaBackendBytes,
      "message-cost-bytes": cost,
    });
    if (!this.#isRaised) this.#publisher.raiseNoSpace();
    return true;
  }

  /** Whether the disk has room for the tombstones of all keys. If not, deletes must pass `admitDelete`. */
  get admitsAnyDelete(): boolean {
    const { keyIndexBytes } = this.#dependencies.apply.progress;
    if (this.#dependencies.withdrawal.arePeersFull) return false;
    return this.#disk?.hasRoomForTombstones(tombstoneBytesPerIndexByte * keyIndexBytes) !== false;
  }

  /** Resolves to whether the disk has room to delete the keys in `ranges`. */
  async admitDelete(ranges: readonly KeyRange[]): Promise<boolean> {
    const bytes = (await this.#dependencies.apply.measureDelete?.(ranges))?.tombstoneBytes ?? 0;
    const hasMoreSpace = this.#dependencies.withdrawal.arePeersFull && this.#disk?.isLow === false;
    if (hasMoreSpace && bytes > tombstoneBytesForPeersMax) return false;
    return bytes === 0 || this.#disk?.admitTombstones(bytes) !== false;
  }

  /** Called after every poll of the disk, and when the need for the alarm changes. */
  #updateDiskAlarm(): void {
    // The previous run's alarm may still be needed, which only the peers' reports can tell.
    if (!this.#neededAlarm && this.#disk?.isLow === true && this.#dependencies.withdrawal.isQuorumFull === null) return;
    const low = (this.#neededAlarm = this.#needsAlarm);
    this.#blindClears = low && this.#hasDropped ? blindClearsMax : Math.max(0, this.#blindClears - 1);
    const isRaised = this.isRaisedFor(diskAlarmIdOf(this.#dependencies.identity.memberId));
    this.#publisher.updateDiskAlarm({ low, isRaised, isBehind: this.#blindClears > 0 });
  }

  /** Returns whether a NOSPACE alarm with exactly this ID is active. */
  isRaisedFor(id: bigint): boolean {
    return this.#alarms.some(({ memberId, alarm }) => memberId === id && alarm === AlarmType.NOSPACE);
  }

  get #mayRaise(): boolean {
    return !this.#isRaised && !this.#dependencies.view.isServingLearner;
  }

  /** Whether a NOSPACE alarm is active for any member. */
  get hasNoSpaceAlarm(): boolean {
    return this.#alarms.some((active) => active.alarm === AlarmType.NOSPACE);
  }

  /** Whether a CORRUPT alarm is active for any member. */
  get isCorrupt(): boolean {
    return this.#alarms.some((active) => active.alarm === AlarmType.CORRUPT);
  }

  /**
   * Whether this member's NOSPACE alarm is active. A client can get the response to a disarm before the main thread
   * receives the event. The shared alarm board is already updated by then, so checking it lets the very next write
   * raise the alarm again. The board does not say which member an alarm is for, so if another member also has NOSPACE,
   * only a later write raises it.
   */
  get #isRaised(): boolean {
    const { alarmBoard } = this.#dependencies;
    return this.#isReportedRaised && (alarmBoard === undefined || alarmBoard.read().includes(AlarmType.NOSPACE));
  }

  /**
   * Whether this member's NOSPACE alarm is active according to the apply thread's last event. Calls that wait for the
   * alarm use this, because it shows that the alarm was active even if it has been disarmed since.
   */
  get #isReportedRaised(): boolean {
    const { memberId } = this.#dependencies.identity;
    return this.isRaisedFor(memberId) || this.isRaisedFor(diskAlarmIdOf(memberId));
  }
}

function mayAddData({ bytes, ends }: EntryBatch): boolean {
  return ends.some((_, i) => addingTags.includes(bytes[ends[i - 1] ?? 0] ?? 0));
}
