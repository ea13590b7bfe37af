/** Chooses --snapshot-count and --snapshot-catchup-entries, and predicts how much of the Raft log they retain. */
import { countText, defaultSettings, roundUp, timeText, type Advice, type RaftSettings } from "./settings.js";

export interface RaftLogLoad {
  readonly writesPerSecond: number;
  readonly entryBytes: number;
  /** Size at which the etcd-ts members truncate their Raft log, whatever its number of entries. */
  readonly logBytesMax: number;
  /** Whether any member runs etcd, which has no such limit. */
  readonly hasEtcd: boolean;
}

const snapshotCountMax = 100_000;
/** Maximum percentage of the WAL's time for recording truncations. */
const truncationPercentMax = 1;
/** Time for which a follower should be able to miss writes. It is enough to restart the process. */
const absenceSeconds = 10;
/** Share of `logBytesMax` that remains after a truncation for size. */
const keptShare = 1 / 4;
/** Entry size that etcd members must have the memory for, even if the measured entries were smaller. */
const etcdEntryBytesMin = 4096;

/** `syncMs` is the typical duration of a WAL sync. */
export function recommendSnapshotCount(load: { readonly syncMs: number; readonly writesPerSecond: number }): Advice {
  const { syncMs, writesPerSecond } = load;
  const percentWith = (count: number): number => (100 * (syncMs / 1000) * writesPerSecond) / count;
  const needed = percentWith(1) / truncationPercentMax;
  const value = Math.min(snapshotCountMax, roundUp(needed, defaultSettings["snapshot-count"]));
  const share = `${percentWith(value).toFixed(2)}% of the time at ${countText(writesPerSecond)} writes per second`;
  return { value, reason: `Each truncation of the Raft log costs one WAL sync (${timeText(syncMs)}): ${share}.` };
}

export function recommendCatchUpEntries({ writesPerSecond, entryBytes, logBytesMax, hasEtcd }: RaftLogLoad): Advice {
  const step = defaultSettings["snapshot-catchup-entries"];
  const wanted = roundUp(absenceSeconds * writesPerSecond, step);
  const bytes = Math.max(entryBytes, hasEtcd ? etcdEntryBytesMin : 0);
  const fitting = step * Math.floor((keptShare * logBytesMax) / bytes / step);
  if (wanted <= fitting)
    return {
      value: wanted,
      reason: `Enough for ${absenceSeconds} s at ${countText(writesPerSecond)} writes per second.`,
    };
  const [entries, memory] = [
    `entries of ${countText(bytes)} bytes`,
    `${countText((keptShare * logBytesMax) / 2 ** 20)} MiB`,
  ];
  if (fitting === 0)
    return { value: step, reason: `The default, because that many ${entries} already exceed ${memory}.` };
  return { value: fitting, reason: `As many ${entries} as fit in ${memory}.` };
}

/** Returns the number of writes that a follower can miss at any time without needing a snapshot. */
export function catchUpEntriesKept(settings: RaftSettings, { entryBytes, logBytesMax }: RaftLogLoad): number {
  const isTruncatedForSize = settings["snapshot-count"] * entryBytes > logBytesMax;
  const bytes = isTruncatedForSize ? keptShare * logBytesMax : logBytesMax;
  return Math.min(settings["snapshot-catchup-entries"], Math.floor(bytes / entryBytes));
}

/** Returns the size of the entries that a member retains if a setting asks for `entries`. */
export function retainedBytes(entries: number, { entryBytes, logBytesMax, hasEtcd }: RaftLogLoad): number {
  return Math.min(entries * entryBytes, hasEtcd ? Infinity : logBytesMax);
}
