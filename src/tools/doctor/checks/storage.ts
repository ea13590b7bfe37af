/** Checks of the database's size and contents, and of its backups. */
import { bytesText, quoteBytes, shellWord } from "../../../platform/base/index.js";
import { printable, textOf } from "../../cli/index.js";
import { caveatsOf, remainderText, weightOf, type Usage, type UsageSummary } from "../../usage/index.js";
import {
  backupMsOf,
  dataShareOf,
  isDiskLow,
  isLeader,
  isUp,
  largeDataShare,
  quotaOf,
  serverOf,
  servingVotersOf,
  type ClusterState,
  type Deletion,
  type MemberState,
  type Observed,
} from "../state.js";
import {
  ageText,
  counted,
  metricOf,
  namesOf,
  percent,
  rollingRestart,
  type Check,
  type Finding,
  type Notes,
} from "./check.js";
import { checkKeyIndex } from "./key-index.js";
import {
  compactCommand,
  defragmentSteps,
  duCommand,
  inUseBytesOf,
  listDeletionsCommand,
  liveBytesOf,
  nearQuotaShare,
  raiseQuotaStep,
  releaseSteps,
  shrinkSteps,
} from "./space-advice.js";

const quotaShare = { warning: nearQuotaShare, critical: 0.95 };
/** Free space is worth a defragmentation from half of the file, if that is 100 MB or a tenth of the quota. */
const fragmentation = { shareMin: 0.5, bytesMin: 100e6, quotaShareMin: 0.1 };
/** Number of revisions, beyond one for each key, from which a lack of compaction matters. */
const uncompactedRevisionsMin = 10_000;
/** Maximum ratio of the space in use to the current keys that partly filled pages can explain. */
const pageOverheadMax = 3;
const compactionAgeMsMax = 86_400_000;
const backupAgeMsMax = 300_000;
const namespacesShown = 10;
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

function maintenanceNote(members: readonly MemberState[]): string {
  const states = members.map((member) => metricOf(member, "etcd_auto_maintenance_blocked").value);
  if (states.includes(1)) return " Automatic maintenance is blocked; the log output has the reason.";
  return states.includes(0) ? "" : " On etcd-ts, set --auto-maintenance.";
}

/** Returns the members at which a metric of --contain-growth is set. The prefix is "" if a member does not reveal it. */
function prefixesIn(members: readonly MemberState[], metric: string): { name: string; prefix: string }[] {
  return members.flatMap(({ name, metrics, load }) =>
    (metrics.value?.series(metric) ?? []).map(({ labels }) => ({
      name,
      prefix: labels["prefix"] || quoteBytes(load.value?.growingPrefix ?? new Uint8Array()).slice(1, -1),
    })),
  );
}

const prefixText = (prefix: string): string => (prefix === "" ? "a prefix that its log output names" : `"${prefix}"`);

function checkContainment(state: ClusterState, notes: Notes): void {
  const members = notes.observed(state, (member) => member.metrics, state.members.filter(isUp)).map(([one]) => one);
  const restrictions = prefixesIn(members, "etcd_contained_prefix");
  const [prefix, ...others] = new Set(restrictions.map((each) => each.prefix));
  if (prefix === undefined) return;
  notes.report({
    id: "prefix-contained",
    severity: "critical",
    summary: "A prefix is filling the database, so puts under it are rejected",
    evidence: restrictions.map((each) => `${each.name} rejects puts under ${prefixText(each.prefix)}`),
    fix: releaseSteps(state, others.length === 0 ? prefix : ""),
  });
}

function checkDisks({ members }: ClusterState, notes: Notes): void {
  const scarce = members.filter((member) => metricOf(member, "etcd_disk_space_scarce").value === 1);
  notes.reportIfAny({
    id: "disk-nearly-full",
    severity: "critical",
    summary: "A volume is full or nearly full, so writes depend on the space that the member has reserved",
    evidence: scarce.map(({ name }) => `${name} has almost no free disk space`),
    fix: `Free disk space on ${namesOf(scarce)}, or enlarge the volume. Under load, the reserve lasts only seconds.`,
  });
}

export const quota: Check = (state, notes) => {
  checkContainment(state, notes);
  checkKeyIndex(state, notes);
  const full = notes.observed(state, sizeOf).filter(([, size]) => size.total >= quotaShare.warning * size.quota);
  const evidence = full.map(
    ([{ name }, size]) =>
      `${name}: ${bytesText(size.total)} of ${bytesText(size.quota)} (${percent(size.total / size.quota)}), ${bytesText(size.inUse)} in use`,
  );
  const fullMembers = full.map(([member]) => member);
  const raisers = state.alarms
    .filter(({ type }) => type === "NOSPACE")
    .map(({ memberId }) => state.members.find(({ id }) => id === memberId)?.name ?? memberId.toString(16));
  if (raisers.length > 0) {
    const low = state.members.filter(isDiskLow);
    const disarm = " Then run `etcdctl alarm disarm`.";
    const steps = [
      low.length > 0 &&
        `Free disk space on ${namesOf(low)}, or enlarge the volume. A member then clears its own alarm.`,
      full.length > 0 && shrinkSteps(state, fullMembers, disarm),
    ].filter(Boolean);
    return notes.report({
      id: "nospace-alarm",
      severity: "critical",
      summary: "The NOSPACE alarm is active, so writes are rejected",
      evidence: [
        ...evidence,
        ...low.map(({ name }) => `the disk of ${name} is full`),
        `raised by ${raisers.join(", ")}`,
      ],
      fix:
        steps.join(" ") ||
        `No responding member is near its quota. Check the database size and free disk space of ${raisers.join(", ")}.${disarm}`,
    });
  }
  checkDisks(state, notes);
  const severity = full.some(([, size]) => size.total >= quotaShare.critical * size.quota) ? "critical" : "warning";
  const fix = shrinkSteps(state, fullMembers);
  for (const { name, prefix } of prefixesIn(fullMembers, "etcd_growing_prefix"))
    evidence.push(`${name}: most of the newest data is under ${prefixText(prefix)}`);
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
  const fix = defragmentSteps(state) + maintenanceNote(state.members);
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
  const command = compactCommand(state);
  if (command === null) return;
  const liveBytes = liveBytesOf(state);
  if (liveBytes !== undefined) {
    const { total, hasHistory } = state.usage!.value![0]!;
    // etcd does not report the size of its history. All voters have the same one, but an idle member can still count
    // the pages that a compaction has freed as in use, so the smallest figure is the most accurate.
    const [inUseBytes = 0] = servingVotersOf(state)
      .map(inUseBytesOf)
      .sort((a, b) => a - b);
    if (hasHistory ? total.oldBytes > total.bytes : inUseBytes > pageOverheadMax * liveBytes)
      evidence.push(
        `old revisions occupy ${hasHistory ? bytesText(total.oldBytes) : `about ${bytesText(inUseBytes - liveBytes)}`}, and current keys ${bytesText(total.bytes)}`,
      );
  } else if (state.usage?.value !== undefined) notes.skip("cannot measure all current keys");
  const fix = `Run ${command}. Unless a client such as Kubernetes compacts, ${rollingRestart("--auto-compaction-retention=1h")}.`;
  notes.reportIfAny({
    id: "missing-compaction",
    severity: "warning",
    summary: "Old revisions are accumulating",
    evidence,
    fix,
  });
};

export const deletions: Check = ({ deletion: { value: deletion, error } }, notes) => {
  if (error !== undefined) return notes.skip(`cannot count the keys: ${error}`);
  if (deletion === "denied") notes.inapplicable = "this user may not read all keys";
  else if (deletion !== null) notes.report(deletionFinding(deletion));
};

function deletionFinding(deletion: Deletion): Finding {
  const { revision, losses, namespaces } = deletion;
  const more = namespaces.length > namespacesShown ? `, and ${namespaces.length - namespacesShown} more` : "";
  const search =
    namespaces.length === 0
      ? `Find the deletion with ${listDeletionsCommand(deletion)}.`
      : `See what a namespace held with \`etcdctl revert --namespace ${namespaces[0]}\`, which changes nothing.`;
  return {
    id: "recent-deletion",
    severity: "info",
    summary: `${namespaces.length === 0 ? "Many keys were" : "A Kubernetes namespace was"} deleted recently, which can be undone until the next compaction`,
    evidence: [
      ...(namespaces.length === 0 ? [] : [`namespaces: ${namespaces.slice(0, namespacesShown).join(", ")}${more}`]),
      ...losses.map(
        ({ prefix, before, after }) =>
          `${printable(textOf(prefix)) || "all prefixes"}: ${before} keys at revision ${revision}, and ${after} now`,
      ),
    ],
    fix: `${search} If it was an accident, undo it as docs/revert.md describes, from the snapshot if a compaction comes first. Otherwise there is nothing to do.`,
  };
}

const historyText = ({ oldBytes }: Usage): string =>
  oldBytes > 0 ? `, and ${bytesText(oldBytes)} of old revisions` : "";

function describePrefix(child: UsageSummary["children"][number]): string {
  const { name, keys, bytes, isEstimate, isGroup } = child;
  const history = historyText(child);
  if (!isGroup) return `the key ${printable(textOf(name))}: ${bytesText(bytes)}${history}`;
  return `${printable(textOf(name))}: ${isEstimate ? "about " : ""}${bytesText(bytes)} in ${counted(keys, "key")}${history}`;
}

export const prefixes: Check = (state, notes) => {
  notes.observed(state, sizeOf);
  if (state.usage === null) return;
  if (state.usage.error !== undefined) return notes.skip(`cannot read the sizes: ${state.usage.error}`);
  const summaries = state.usage.value;
  const { ungrouped, total, largestKeys } = summaries[0]!;
  const isSignificant = (part: Usage): boolean => weightOf(part) >= weightOf(total) * prefixShareMin;
  // Each summary after the first breaks down the largest prefix of the one before it.
  const largest = summaries.flatMap(({ children }) => children.slice(0, prefixesShown));
  const significant = largest.filter((child, i) => i === 0 || isSignificant(child));
  const flat =
    weightOf(ungrouped) > 0 && isSignificant(ungrouped)
      ? [`keys without a prefix: ${bytesText(ungrouped.bytes)}${historyText(ungrouped)}`]
      : [];
  const top = textOf(summaries.at(-2)?.children[0]?.name ?? new Uint8Array(0));
  const remainder = remainderText(summaries[0]!, new Uint8Array(0), Math.max(...state.members.map(inUseBytesOf)));
  const share = Math.max(largeDataShare, ...state.members.map(dataShareOf));
  notes.report({
    id: "large-prefixes",
    severity: "info",
    summary: `The data occupies ${percent(share)} of the quota; these prefixes are the largest`,
    evidence: [
      ...significant.map(describePrefix),
      ...flat,
      ...largestKeys.filter(isSignificant).map(describePrefix),
      `all keys: ${bytesText(total.bytes)}${historyText(total)}. ${remainder}`,
      ...new Set(summaries.flatMap(caveatsOf)),
    ],
    fix: `Inspect them with ${duCommand(top)}. If the data is needed and will grow, ${raiseQuotaStep(state)}.`,
  });
};

function lateBackupFix(state: ClusterState, leader: MemberState): string {
  if (serverOf(leader)?.name !== "etcd")
    return `Set --backup-to on every etcd-ts member, and correct the error that ${leader.name} logs with "failed to back up".`;
  const successor = servingVotersOf(state).find((member) => metricOf(member, "etcd_backup_late").error === undefined);
  const step =
    successor === undefined
      ? "Save snapshots until the voters run etcd-ts with --backup-to"
      : `Run \`etcdctl move-leader ${successor.id?.toString(16)} --endpoints=${shellWord(leader.endpoint)}\``;
  return `Only the leader writes the backup, and ${leader.name} runs etcd, which cannot. ${step}.`;
}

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
    summary: "The backup location holds another cluster, or data that this cluster has lost",
    evidence: flagged("etcd_backup_conflict"),
    fix: "Check whether the cluster still has its keys. If it has lost them, stop it and restore a backup from that location. Only if its data is what you want, restart the etcd-ts members one at a time with --backup-to at an empty location. Keep the existing backup, which may be the only copy of its data.",
  });
  notes.reportIfAny({
    id: "backup-gap",
    severity: "warning",
    summary: "Some earlier revisions cannot be restored from the backup",
    evidence: configured.flatMap(([{ name }, metrics]) => {
      const gaps = metrics.get("etcd_backup_gaps") ?? 0;
      return gaps === 0 ? [] : [`${name} reports ${gaps} ${gaps === 1 ? "gap" : "gaps"}`];
    }),
    fix: 'Run "etcdutl snapshot list" on the backup location to see which revisions it covers. Check that the location is available, that it keeps up with the writes, and that nothing else deletes from it. A gap cannot be filled, and is reported until it is older than --backup-retention.',
  });
  const backupMs = backupMsOf(state);
  const leader = state.members.find((member) => isLeader(member) && member.metrics.value !== undefined);
  if (leader === undefined) return notes.skip("the age of the backup is unknown, because only the leader reports it");
  const evidence = flagged("etcd_backup_late");
  if (!configured.some(([member]) => member === leader))
    evidence.push(`the leader, ${leader.name}, has no --backup-to`);
  // A new leader must first find the backup. If it takes too long, it sets etcd_backup_late.
  if (backupMs === null) notes.pending.push("the leader has not reported a restorable point yet");
  else if (state.nowMs - backupMs > backupAgeMsMax)
    evidence.push(`the newest restorable point is ${ageText(state.nowMs - backupMs)} old`);
  const fix = lateBackupFix(state, leader);
  notes.reportIfAny({ id: "backup-late", severity: "warning", summary: "The backup is out of date", evidence, fix });
};
