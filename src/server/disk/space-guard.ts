/**
 * Room for what is written: --quota-backend-bytes as it is checked before a request is proposed (apply checks once
 * more), the disk, and this member's NOSPACE alarm, which either raises.
 * Thread: main.
 */
import { Quota, requestCost, type ActiveAlarm } from "../../apply/index.js";
import { ErrNoSpace } from "../../proto/errors/index.js";
import { AlarmType } from "../../proto/index.js";
import type { MemberDependencies } from "../member/member-dependencies.js";
import type { Publisher } from "../cluster/publisher.js";
import type { DiskSpace } from "./disk-space.js";

type Dependencies = Pick<
  MemberDependencies,
  "config" | "logger" | "apply" | "identity" | "replies" | "nowMs" | "alarmBoard" | "disk"
>;

export class SpaceGuard {
  readonly #dependencies: Dependencies;
  readonly #publisher: Pick<Publisher, "raiseNoSpace" | "updateDiskAlarm">;
  readonly #timeoutMs: number;
  readonly #quota: Quota;
  readonly #disk: DiskSpace | undefined;
  #alarms: readonly ActiveAlarm[];
  /** Calls that are refused as soon as the alarm is on. */
  #pendingRejections: { readonly callId: number; readonly untilMs: number }[] = [];

  /** `timeoutMs`: how long a refused call waits for the alarm at most. */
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
    this.#disk?.onPoll((isLow) => this.#onDiskPoll(isLow));
  }

  /** The cluster's active alarms. */
  get alarms(): readonly ActiveAlarm[] {
    return this.#alarms;
  }

  /** A change of alarms has been applied. */
  alarmsChanged(alarms: readonly ActiveAlarm[]): void {
    this.#alarms = alarms;
    if (this.#isReportedRaised) this.#rejectDueCalls(Infinity);
  }

  /** Nobody waits for an alarm beyond a request's time: it may be that nobody leads. */
  tick(): void {
    if (this.#pendingRejections.length > 0) this.#rejectDueCalls(this.#dependencies.nowMs());
  }

  /** Answers with ErrNoSpace a call that exceeds the quota; as in etcd whoever hears of it finds the alarm on. */
  rejectWithNoSpace(callId: number): void {
    const { nowMs, replies } = this.#dependencies;
    if (this.#isRaised) replies.error(callId, new ErrNoSpace());
    else this.#pendingRejections.push({ callId, untilMs: nowMs() + this.#timeoutMs });
  }

  /** Apply has found the quota exceeded by the request of call `callId` (0: nobody waits). */
  appliedBeyondQuota(callId: number): void {
    if (!this.#isRaised) this.#publisher.raiseNoSpace();
    if (callId !== 0) this.rejectWithNoSpace(callId);
  }

  /** They were taken in order of time. */
  #rejectDueCalls(timeMs: number): void {
    const waiting = this.#pendingRejections.findIndex(({ untilMs }) => untilMs > timeMs);
    const due = this.#pendingRejections.splice(0, waiting === -1 ? Infinity : waiting);
    for (const { callId } of due) this.#dependencies.replies.error(callId, new ErrNoSpace());
  }

  /**
   * Whether there is no room for a request of InternalRaftRequest's `field`: it would take the database over its quota,
   * or the disk is nearly full. If so, NOSPACE is raised for this member, and `refuse` is to answer. `bytes[start, end)`
   * is the message, which parses.
   */
  isOutOfSpace(field: number, bytes: Uint8Array, start: number, end: number): boolean {
    const isDiskLow = !(this.#disk?.admitWrite(end - start) ?? true);
    if (!isDiskLow && this.#quota.allowsAny(end - start)) return false;
    const cost = requestCost(field, bytes, start, end);
    // The alarm has been asked for as soon as that was known.
    if (isDiskLow && cost > 0) return true;
    if (this.#quota.allows(cost)) return false;
    this.#dependencies.logger.warn("message exceeded backend quota; raising alarm", {
      "quota-size-bytes": this.#dependencies.config.quotaBackendBytes,
      "message-cost-bytes": cost,
    });
    if (!this.#isRaised) this.#publisher.raiseNoSpace();
    return true;
  }

  /** Whether the disk is nearly full; said again and again. */
  #onDiskPoll(low: boolean): void {
    this.#publisher.updateDiskAlarm({ low, isRaised: this.#isRaised, isOverQuota: !this.#quota.allows(1) });
  }

  /** Whether a CORRUPT alarm is on, for whichever member. */
  get isCorrupt(): boolean {
    return this.#alarms.some((active) => active.alarm === AlarmType.CORRUPT);
  }

  /**
   * A disarm is known to its caller before it is known here; only the board has it by then, so that a write that comes
   * next raises the alarm anew. (The board does not say whose alarm it is: beside another member's NOSPACE, the
   * write after it does.)
   */
  get #isRaised(): boolean {
    const { alarmBoard } = this.#dependencies;
    return this.#isReportedRaised && (alarmBoard === undefined || alarmBoard.read().includes(AlarmType.NOSPACE));
  }

  /** As apply has told last. Who waits for the alarm goes by this: it was on, even if it has been disarmed since. */
  get #isReportedRaised(): boolean {
    const { memberId } = this.#dependencies.identity;
    return this.#alarms.some((active) => active.memberId === memberId && active.alarm === AlarmType.NOSPACE);
  }
}
