/**
 * The ID under which a member raises NOSPACE for a full disk. An alarm consists only of a type and an ID, so this is how
 * the replicated state tells that alarm from one for the quota or from a client. Each can then be cleared, at any time,
 * without affecting the other. etcd members accept an alarm for any ID.
 */
import { AlarmType } from "../../proto/index.js";

/** "disk" in ASCII. It is part of the stored data. */
const diskMask = 0x6469736bn;

/** Returns the ID of a member's disk alarm. The function is its own inverse. */
export const diskAlarmIdOf = (memberId: bigint): bigint => memberId ^ diskMask;

interface Alarm {
  readonly memberId: bigint;
  readonly alarm: number;
}

type Ids = Pick<ReadonlySet<bigint>, "has">;

/** Returns the alarms as clients see them: a disk alarm has the ID of its member, and none is listed twice. */
export function alarmsForClients(
  alarms: readonly Alarm[],
  { members, removed }: { members: Ids; removed: Ids },
): Alarm[] {
  return alarms.flatMap((active) => {
    const memberId = diskAlarmIdOf(active.memberId);
    if (active.alarm !== AlarmType.NOSPACE || !(members.has(memberId) || removed.has(memberId))) return active;
    const isListed = alarms.some((other) => other.memberId === memberId && other.alarm === active.alarm);
    return isListed ? [] : { ...active, memberId };
  });
}
