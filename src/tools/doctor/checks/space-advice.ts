/** Chooses the least destructive way to make room in the database: defragment, compact, raise the quota, or delete. */
import { shellWord } from "../../../platform/base/index.js";
import { textOf } from "../../cli/index.js";
import { namespacesPrefix } from "../namespaces.js";
import {
  compactRevisionOf,
  isQuarantined,
  isUp,
  quotaOf,
  type ClusterState,
  type Deletion,
  type MemberState,
} from "../state.js";
import { metricOf, namesOf, rollingRestart } from "./check.js";

export const nearQuotaShare = 0.8;
/** Estimated size of a record, in addition to its key and value. */
const recordOverheadBytes = 80;
/** Size of the history, relative to the current keys, below which a compaction gains nothing. */
const historyShareMin = 0.01;
/** After a timeout, etcdctl would go on to the next member while the previous one is still blocked. */
const longTimeout = "--command-timeout=1h";

export const inUseBytesOf = ({ status }: MemberState): number => status.value?.dbSizeInUse ?? 0;

/** Estimates the size of the current keys in the database. Returns undefined if they could not all be measured. */
export function liveBytesOf({ usage }: ClusterState): number | undefined {
  const summary = usage?.value?.[0];
  if (summary === undefined || summary.isRestricted || (summary.isPartial && !summary.hasHistory)) return undefined;
  return summary.total.bytes + recordOverheadBytes * summary.total.keys;
}

/** Returns the command that discards all old revisions, or null if there are none. */
export function compactCommand({ members }: ClusterState): string | null {
  const highest = (read: (member: MemberState) => number | undefined): number =>
    Math.max(0, ...members.map((member) => read(member) ?? 0));
  const revision = highest(
    (member) => member.status.value?.header?.revision ?? metricOf(member, "etcd_debugging_mvcc_current_revision").value,
  );
  const compacted = highest(compactRevisionOf);
  return revision > compacted ? `\`etcdctl compact ${revision} --physical ${longTimeout}\`` : null;
}

export function defragmentSteps(state: ClusterState): string {
  const members = state.members.filter((member) => !isQuarantined(state, member));
  const serving = members.filter((member) => isUp(member) && (!member.isLearner || member.isReplica));
  const learners = members.filter(({ isLearner, isReplica, endpoint }) => isLearner && !isReplica && endpoint !== "");
  const absent = members.filter((member) => !isUp(member) && !member.isLearner);
  const isAdvertised = ({ ports, endpoint }: MemberState): boolean =>
    ports.every(({ kind, url }) => kind === "peer" || url === endpoint);
  const target =
    serving.length === state.members.length && serving.every(isAdvertised)
      ? "--cluster"
      : `--endpoints=${shellWord(serving.map(({ endpoint }) => endpoint).join())}`;
  return [
    serving.length > 0 &&
      `Run \`etcdctl defrag ${target} ${longTimeout}\`, which blocks etcd members, but not etcd-ts members, one at a time.`,
    learners.length > 0 &&
      `A learner must be defragmented offline: stop ${namesOf(learners)}, run \`etcdutl defrag --data-dir=DIR\` on its data directory, and start it.`,
    absent.length > 0 && `Defragment ${namesOf(absent)} too, which did not respond.`,
  ]
    .filter(Boolean)
    .join(" ");
}

export function raiseQuotaStep({ members }: ClusterState): string {
  const sizes = members.flatMap((member) => [quotaOf(member) ?? 0, member.status.value?.dbSize ?? 0]);
  return rollingRestart(`--quota-backend-bytes=${2 * Math.max(...sizes.filter(Number.isFinite))}`);
}

/** Returns the steps that bring the `full` members well below their quotas. `last` is a step that must follow. */
export function shrinkSteps(state: ClusterState, full: readonly MemberState[], last = ""): string {
  const fits = (bytesOf: (member: MemberState) => number): boolean =>
    full.every((member) => bytesOf(member) < nearQuotaShare * quotaOf(member)!);
  if (fits(inUseBytesOf)) return `${defragmentSteps(state)}${last}`;
  const summary = state.usage?.value?.[0];
  const liveBytes = liveBytesOf(state);
  // Values may be stored compressed, so the share of the history also counts.
  const liveShare = summary?.hasHistory && liveBytes ? liveBytes / (liveBytes + summary.total.oldBytes) : 1;
  if (!fits((member) => Math.min(liveBytes ?? 0, liveShare * inUseBytesOf(member))))
    return `Current keys fill the database. If disk and memory allow, ${raiseQuotaStep(state)}.${last} Otherwise find unneeded keys with \`etcdctl du\`, delete them, and run doctor again.`;
  const compact = compactCommand(state);
  const first = compact === null ? "" : `Run ${compact}. `;
  return `${first}${defragmentSteps(state)}${last} If that frees too little, ${raiseQuotaStep(state)}.`;
}

/** A client chooses a prefix, so one is part of a command only if a shell would not interpret it. */
const isShellSafe = (prefix: string): boolean => /^[\w/][\w/.:-]*$/.test(prefix);

export const duCommand = (prefix: string): string => `\`etcdctl du${isShellSafe(prefix) ? ` ${prefix}` : ""}\``;

export function listDeletionsCommand({ losses }: Deletion): string {
  const prefix = losses.length === 0 ? namespacesPrefix : losses.length === 1 ? textOf(losses[0]!.prefix) : "";
  return `\`etcdctl revert ${isShellSafe(prefix) ? prefix : "'' --allow-empty-prefix"} --list-deletions\``;
}

/** Returns the steps that end a restriction of --contain-growth. It depends on the space in use, not on the file's size. */
export function releaseSteps(state: ClusterState, prefix: string): string {
  const summary = state.usage?.value?.[0];
  const isHistoryKnown = summary?.hasHistory && !summary.isRestricted && !summary.isPartial;
  const compact =
    isHistoryKnown && summary.total.oldBytes < historyShareMin * summary.total.bytes ? null : compactCommand(state);
  return [
    "Stop or fix the client that writes there; `etcdctl top --cluster` shows the heaviest writers.",
    compact === null ? "If disk and memory allow," : `Run ${compact}. If that frees too little,`,
    `${raiseQuotaStep(state)}. Otherwise find unneeded keys with ${duCommand(prefix)}, delete them, and run doctor again.`,
    "The restriction ends by itself when the database is below its quota.",
  ].join(" ");
}
