/** Checks of the database's size and contents, and of its backups. */
import { bytesText } from "../../../platform/base/index.js";
import { printable, textOf } from "../../cli/index.js";
import { caveatsOf, weightOf, type UsageSummary } from "../../usage/index.js";
import { dataShareOf, largeDataShare, quotaOf, type MemberState, type Observed } from "../state.js";
import { ageText, counted, metricOf, percent, type Check } from "./check.js";

const quotaShare = { warning: 0.8, critical: 0.95 };
/** Free space is worth a defragmentation from half of the file, if that is 100 MB or a tenth of the quota. */
const fragmentation = { shareMin: 0.5, bytesMin: 100e6, quotaShareMin: 0.1 };
/** Number of revisions, beyond one for each key, from which a lack of compaction matters. */
const uncompactedRevisionsMin = 10_000;
const compactionAgeMsMax = 86_400_000;
const backupAgeMsMax = 300_000;
/** Number of prefixes shown at each level, and their minimum share of all data. */
const prefixesShown = 3;
const prefixShareMin = 0.05;

interface Size {
  readonly total: number;
  readonly inUse: number;
  readonly quota: number;
}

function sizeOf(member: MemberState): Observed<Size> {
  if (member.status.error !== undefined) return member.status;
  const quota = quotaOf(member);
  if (quota === undefined) return { error: "its quota is unknown" };
  return { value: { total: member.status.value.dbSize, inUse: member.status.value.dbSizeInUse, quota } };
}

/** Returns the steps that bring these databases well below their quotas. */
function shrinkFix(sizes: readonly Size[]): string {
  return sizes.every(({ inUse, quota }) => inUse < quotaShare.warning * quota)
    ? "Run `etcdctl defrag --cluster` to release the free space"
    : "Delete unneeded keys (see `etcdctl du`), then run `etcdctl compact REVISION` and `etcdctl defrag --cluster`";
}

const hasAutoMaintenance = (member: MemberState): boolean =>
  metricOf(member, "etcd_auto_maintenance_blocked").value !== undefined;

export const quota: Check = (state, notes) => {
  const full = notes.observed(state, sizeOf).filter(([, size]) => size.total >= quotaShare.warning * size.quota);
  const evidence = full.map(
    ([{ name }, size]) =>
      `${name}: ${bytesText(size.total)} of ${bytesText(size.quota)} (${percent(size.total / size.quota)}), ${bytesText(size.inUse)} in use`,
  );
  const shrink = shrinkFix(full.map(([, size]) => size));
  if (state.alarms.some(({ type }) => type === "NOSPACE")) {
    return notes.report({
      id: "nospace-alarm",
      severity: "critical",
      summary: "The NOSPACE alarm is active, so writes are rejected",
      evidence: full.length > 0 ? evidence : ["no responding member is near its quota"],
      fix: `${full.length > 0 ? shrink : "Check the free disk space of each member"}. Then run \`etcdctl alarm disarm\`.`,
    });
  }
  const severity = full.some(([, size]) => size.total >= quotaShare.critical * size.quota) ? "critical" : "warning";
  const fix = `${shrink}, or raise --quota-backend-bytes.`;
  notes.reportIfAny({ id: "near-quota", severity, summary: "The database is near its quota", evidence, fix });
};

export const freeSpace: Check = (state, notes) => {
  const fragmented = notes.observed(state, sizeOf).filter(([, size]) => {
    const worthwhile = Math.min(fragmentation.bytesMin, fragmentation.quotaShareMin * size.quota);
    return size.total - size.inUse >= Math.max(fragmentation.shareMin * size.total, worthwhile);
  });
  const evidence = fragmented.map(
    ([{ name }, { total, inUse }]) => `${name}: ${bytesText(total - inUse)} of ${bytesText(total)} is free`,
  );
  const fix = fragmented.every(([member]) => hasAutoMaintenance(member))
    ? "Run `etcdctl defrag --cluster`, or leave it to automatic maintenance, which is enabled and logs a warning if it is blocked."
    : "Run `etcdctl defrag --cluster`, which blocks each etcd member in turn. On etcd-ts, set --auto-maintenance.";
  notes.reportIfAny({
    id: "fragmented",
    severity: "warning",
    summary: "Most of the database file is free space",
    evidence,
    fix,
  });
};

/** Describes the history of a member if it is long and is not being compacted. */
function uncompactedHistory(member: MemberState, nowMs: number): Observed<string | null> {
  const read = (name: string): Observed<number> => metricOf(member, `etcd_debugging_mvcc_${name}`);
  const [current, compacted, keys] = [read("current_revision"), read("compact_revision"), read("keys_total")];
  for (const each of [current, compacted, keys]) if (each.error !== undefined) return each;
  const revisions = current.value! - Math.max(0, compacted.value!);
  if (revisions - keys.value! < uncompactedRevisionsMin) return { value: null };
  const held = `${member.name} holds ${revisions} revisions for ${counted(keys.value!, "key")}`;
  if (compacted.value! <= 0) return { value: `${held}, and has never been compacted` };
  const seconds = read("db_compaction_last").value || metricOf(member, "process_start_time_seconds").value;
  if (seconds === undefined) return { error: "the time of its last compaction is unknown" };
  const ageMs = nowMs - 1000 * seconds;
  return { value: ageMs > compactionAgeMsMax ? `${held}, and has not been compacted for ${ageText(ageMs)}` : null };
}

export const compaction: Check = (state, notes) => {
  const histories = notes.observed(state, (member) => uncompactedHistory(member, state.nowMs));
  const evidence = histories.flatMap(([, text]) => text ?? []);
  if (state.usage?.error !== undefined) notes.skip(`cannot read the size of the history: ${state.usage.error}`);
  const total = state.usage?.value?.[0]?.total;
  if (total !== undefined && total.oldBytes > total.bytes && !state.usage!.value![0]!.isRestricted)
    evidence.push(
      `old revisions occupy about ${bytesText(total.oldBytes)}, and current keys ${bytesText(total.bytes)}`,
    );
  const fix = `Run \`etcdctl compact ${state.hashRevision || "REVISION"}\`, which discards all older revisions, and set --auto-compaction-retention=1h.`;
  notes.reportIfAny({
    id: "missing-compaction",
    severity: "warning",
    summary: "Old revisions are accumulating",
    evidence,
    fix,
  });
};

function describePrefix({ name, keys, bytes, oldBytes, isEstimate }: UsageSummary["children"][number]): string {
  const history = oldBytes > 0 ? `, and about ${bytesText(oldBytes)} of old revisions` : "";
  return `${printable(textOf(name))}: ${isEstimate ? "about " : ""}${bytesText(bytes)} in ${counted(keys, "key")}${history}`;
}

export const prefixes: Check = (state, notes) => {
  notes.observed(state, sizeOf);
  if (state.usage === null) return;
  if (state.usage.error !== undefined) return notes.skip(`cannot read the sizes: ${state.usage.error}`);
  const summaries = state.usage.value;
  const { ungrouped, total } = summaries[0]!;
  // Each summary after the first breaks down the largest prefix of the one before it.
  const largest = summaries.flatMap(({ children }) => children.slice(0, prefixesShown));
  const significant = largest.filter((child, i) => i === 0 || weightOf(child) >= weightOf(total) * prefixShareMin);
  const flat =
    weightOf(ungrouped) > weightOf(total) * prefixShareMin
      ? [`keys without a prefix: ${bytesText(ungrouped.bytes)}`]
      : [];
  const share = Math.max(largeDataShare, ...state.members.map(dataShareOf));
  notes.report({
    id: "large-prefixes",
    severity: "info",
    summary: `The data occupies ${percent(share)} of the quota; these prefixes are the largest`,
    evidence: [...significant.map(describePrefix), ...flat, ...new Set(summaries.flatMap(caveatsOf))],
    fix: "Inspect them with `etcdctl du PREFIX`, and remove what is not needed with `etcdctl del --prefix PREFIX`.",
  });
};

export const backups: Check = (state, notes) => {
  const configured = notes
    .observed(state, (member) => member.metrics)
    .filter(([, metrics]) => metrics.get("etcd_backup_late") !== undefined);
  if (configured.length === 0) {
    notes.inapplicable = "no member has --backup-to, and snapshots that other tools take are not visible";
    return;
  }
  const flagged = (metric: string): string[] =>
    configured.filter(([, metrics]) => metrics.get(metric) === 1).map(([{ name }]) => `${name} reports ${metric}`);
  notes.reportIfAny({
    id: "backup-conflict",
    severity: "critical",
    summary: "The backup location holds the history of another cluster",
    evidence: flagged("etcd_backup_conflict"),
    fix: "Point --backup-to at an empty location.",
  });
  const seconds = Math.max(
    ...configured.map(([, metrics]) => metrics.get("etcd_backup_restorable_timestamp_seconds") ?? 0),
  );
  const ageMs = state.nowMs - 1000 * seconds;
  const evidence = flagged("etcd_backup_late");
  if (seconds === 0) evidence.push("no responding member reports a restorable backup");
  else if (ageMs > backupAgeMsMax) evidence.push(`the newest restorable point is ${ageText(ageMs)} old`);
  const fix = "Set --backup-to on every member, and look for `failed to back up` in the leader's log output.";
  notes.reportIfAny({ id: "backup-late", severity: "warning", summary: "The backup is out of date", evidence, fix });
};
