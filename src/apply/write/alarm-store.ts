/**
 * Active alarms, at most one per member and type. They are stored in the backend's `alarm` bucket, with the marshaled
 * AlarmMember as the key and an empty value.
 *
 * Thread: apply.
 */
import type { AlarmBoard } from "../../platform/base/index.js";
import { AlarmType, decodeAlarmMember, encodeAlarmMember } from "../../proto/index.js";
import { Bucket, type Backend } from "../../storage/backend/index.js";
import type { ActiveAlarm } from "../messages/control.js";

const noValue = new Uint8Array(0);

export class AlarmStore {
  readonly #backend: Backend;
  readonly #board: AlarmBoard | undefined;
  #alarms: ActiveAlarm[] = [];

  /**
   * Loads the alarms from the backend. The active alarm types are published to `board`, which other threads read,
   * before any client or thread is notified.
   */
  constructor(backend: Backend, board?: AlarmBoard) {
    this.#backend = backend;
    this.#board = board;
    for (const { key } of backend.entries(Bucket.Alarm)) {
      const { memberID, alarm } = decodeAlarmMember(key);
      this.#alarms.push({ memberId: memberID, alarm });
    }
    this.#sort();
    this.#publish();
  }

  /** Replaces the alarms with those of `other`, which was loaded from a snapshot. */
  adopt(other: AlarmStore): void {
    this.#alarms = other.#alarms;
    this.#publish();
  }

  /** All alarms, sorted by type and member. */
  get all(): readonly ActiveAlarm[] {
    return this.#alarms;
  }

  /** Returns the alarms of one type, or all alarms for NONE. */
  get(alarm: number): readonly ActiveAlarm[] {
    return alarm === AlarmType.NONE ? this.#alarms : this.#alarms.filter((active) => active.alarm === alarm);
  }

  has(alarm: number): boolean {
    return this.#alarms.some((active) => active.alarm === alarm);
  }

  /** Activates an alarm and returns it, even if it was already active. */
  activate(memberId: bigint, alarm: number): ActiveAlarm {
    const known = this.#find(memberId, alarm);
    if (known !== undefined) return known;
    const active = { memberId, alarm };
    this.#alarms = [...this.#alarms, active];
    this.#sort();
    this.#publish();
    this.#backend.put(Bucket.Alarm, encodeAlarmMember({ memberID: memberId, alarm }), noValue);
    return active;
  }

  /** Deactivates an alarm and returns it. Returns undefined if it was not active. */
  deactivate(memberId: bigint, alarm: number): ActiveAlarm | undefined {
    const known = this.#find(memberId, alarm);
    if (known === undefined) return undefined;
    this.#alarms = this.#alarms.filter((active) => active !== known);
    this.#publish();
    this.#backend.delete(Bucket.Alarm, encodeAlarmMember({ memberID: memberId, alarm }));
    return known;
  }

  #find(memberId: bigint, alarm: number): ActiveAlarm | undefined {
    return this.#alarms.find((active) => active.memberId === memberId && active.alarm === alarm);
  }

  #publish(): void {
    this.#board?.write(this.#alarms.map(({ alarm }) => alarm));
  }

  #sort(): void {
    this.#alarms.sort((a, b) => a.alarm - b.alarm || (a.memberId < b.memberId ? -1 : 1));
  }
}
