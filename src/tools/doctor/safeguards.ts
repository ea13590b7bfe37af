/**
 * Adds the precautions to advice that discards data or interrupts members. `diagnose` passes every finding through
 * here, so a check only names the steps, and cannot omit their precautions.
 */
import { shellWord } from "../../platform/base/index.js";
import { namesOf, type Finding } from "./checks/check.js";
import { missingSpareVoters } from "./checks/consensus.js";
import { listDeletionsCommand, raiseQuotaStep } from "./checks/space-advice.js";
import { compactRevisionOf, servingVotersOf, type ClusterState } from "./state.js";

const removal = /etcdctl member (?:remove|replace \w+ --peer-urls)|\breplace the member\b/i;
const compaction = /etcdctl compact\b|--auto-compaction/;

/** The steps that discard something, and what each discards. */
const discardingSteps: readonly (readonly [step: RegExp, loss: string])[] = [
  [
    /etcdctl compact\b/,
    "A compaction permanently discards overwritten values and deleted keys: only a snapshot or backup can then bring them back, and watchers that are behind must list their keys again.",
  ],
  [/--auto-compaction/, "From then on, a change that is older than that retention cannot be undone without a backup."],
  [
    /etcdctl del\b|\bdelete (?:them|the)\b/i,
    "After the next compaction, only a snapshot or backup has the keys that you delete.",
  ],
  [removal, "A removed member cannot rejoin with its data, so anything that only it holds is lost to the cluster."],
  [/--force-new-cluster/, "That removes all other members, and loses every write that this member does not have."],
  [/snapshot restore|\brestore a backup\b/i, "A restore loses every write that was made after the backup."],
];

/** Inserts `text` after the first sentence of `fix` that matches `step`. */
function afterSentence(fix: string, step: RegExp, text: string): string {
  return fix.replace(new RegExp(`(?:${step.source}).*?(?:\\.(?= )|$)`, step.flags), (match) => `${match} ${text}`);
}

function snapshotStep(state: ClusterState): string {
  const [source] = servingVotersOf(state);
  if (source === undefined) return "First copy the data directory of each member, because none can send a snapshot.";
  // `snapshot save` overwrites its file, so the name must differ once a compaction has run.
  const [oldest, newest] = [compactRevisionOf(source), source.status.value!.header?.revision];
  const name =
    oldest === undefined
      ? new Date(state.nowMs).toISOString().replace(/[-:]|\.\d+/g, "")
      : `${Math.max(0, oldest)}-${newest}`;
  return `First save a snapshot, outside the members' volumes: \`etcdctl snapshot save snapshot-${name}.db --endpoints=${shellWord(source.endpoint)}\`.`;
}

function deletionCaution(state: ClusterState): string {
  const deletion = state.deletion.value;
  if (deletion === null) return "";
  if (deletion === undefined || deletion === "denied")
    return "Doctor could not look for recent deletions, so undo any that was an accident before you compact.";
  const disarm = state.alarms.some(({ type }) => type === "NOSPACE") ? ", and then disarm the alarm" : "";
  const room = state.usage === null ? "" : ` To make room for that, ${raiseQuotaStep(state)}${disarm}.`;
  return (
    `Do not compact yet: ${deletion.losses.length > 0 ? "many keys were" : "a namespace was"} deleted recently, as ${listDeletionsCommand(deletion)} shows. ` +
    `If that was an accident, undo it first.${room} Continue only if the deleted keys are not needed.`
  );
}

/** Advice to interrupt the members "one at a time" is safe only while the quorum can spare one. */
function quorumCaution(state: ClusterState): string {
  const missing = missingSpareVoters(state);
  return missing.length === 0
    ? ""
    : `Bring back ${namesOf(missing)} first if you can: until then, the cluster is unavailable while another voter restarts or is blocked.`;
}

/** Only one replacement can run at a time, and its new member may start after a rolling restart. */
function replacementCaution({ members }: ClusterState, fix: string): string {
  const old = members.find(({ replacedBy }) => replacedBy !== undefined);
  if (old === undefined) return "";
  if (removal.test(fix))
    return `Complete or abandon the replacement of ${old.name} before you remove or replace another member.`;
  return fix.includes("one at a time with") ? `Any new flag also applies to the member that replaces ${old.name}.` : "";
}

export function withSafeguards(finding: Finding, state: ClusterState): Finding {
  const discarding = discardingSteps.filter(([step]) => step.test(finding.fix));
  const steps = [
    replacementCaution(state, finding.fix),
    compaction.test(finding.fix) ? deletionCaution(state) : "",
    discarding.reduce((fix, [step, loss]) => afterSentence(fix, step, loss), finding.fix),
  ];
  if (steps.some((text) => text.includes("one at a time"))) steps.unshift(quorumCaution(state));
  // A deletion becomes permanent with the next compaction, which a client or a timer may start at any moment.
  if (discarding.length > 0 || finding.id === "recent-deletion") steps.unshift(snapshotStep(state));
  return { ...finding, fix: steps.filter(Boolean).join(" ") };
}
