/** Plans a revert, checks the plan, and then previews or applies it. */
import type { KeyValue } from "../../../proto/index.js";
import { alignKeys, planRevert, type Change, type Hazard, type Plan } from "../../bulk/index.js";
import { CommandError, ExitCode, printError } from "../../cli/index.js";
import { isTerminating } from "../../kubernetes/index.js";
import { applyPlan, newPlan, printSkipped, showResult } from "../run-plan.js";
import { deletedKeys } from "./deleted-keys.js";
import { DeletedNamespace } from "./deleted-namespace.js";
import { NamespaceReport } from "./namespace-report.js";
import type { RevertInvocation } from "./options.js";
import type { Run } from "./run.js";
import { undelete } from "./undelete.js";

const alternatives: Readonly<Record<Hazard["kind"], string>> = {
  "delete-all": "Check the prefix and the revision.",
  terminating: "--deleted-since and --namespace restore objects as they were before their deletion began.",
};

export const keysText = (count: number): string => `${count} ${count === 1 ? "key" : "keys"}`;

/** The selected keys in the cluster, all at one revision. */
class CurrentKeys {
  /** Set by the first read. */
  revision = 0;
  readonly keys: AsyncGenerator<KeyValue, void, undefined>;

  constructor(run: Run) {
    this.keys = run.selection.filter(this.#read(run));
  }

  async *#read({ invocation, goal, selection, cluster, source }: Run): AsyncGenerator<KeyValue, void, undefined> {
    // At a later revision, a key could be missing because of a deletion that the source has not seen.
    const revision = goal === "state" ? 0 : (source.replayed.clusterRevision ?? 0);
    const keysOnly = goal !== "state" || invocation.flags["only-missing"];
    for await (const { header, kvs } of cluster.reader.pages({ ...selection.range, revision, keysOnly })) {
      this.revision ||= revision || header!.revision;
      yield* kvs;
    }
  }
}

/** Returns the Namespace object in the cluster. Throws CommandError if its controller is deleting the namespace. */
async function currentNamespace({ invocation, selection, cluster }: Run): Promise<KeyValue | undefined> {
  const [kv] = (await cluster.reader.get({ key: selection.namespaceKey })).kvs;
  if (kv === undefined || !isTerminating(kv.value) || invocation.flags["cancel-deletion"]) return kv;
  throw new CommandError(
    ExitCode.Error,
    `the namespace ${selection.namespace} is still terminating, so Kubernetes would delete whatever returns. Wait until ` +
      "it is gone, or stop kube-controller-manager and add --cancel-deletion.",
  );
}

function nothingText({ goal, source }: Run): string {
  if (goal === "state") return "no key is selected in the source; check the prefix and the revision";
  const { since, until, lastRevision } = source.replayed;
  const last = Math.min(until, lastRevision);
  return since > last
    ? `there are no deletions since revision ${since}, because the last revision is ${last}`
    : `no selected key was deleted in revisions ${since} to ${last}; check the prefix and the revision`;
}

/** Prints the warnings about a plan. Throws CommandError if it is to be applied, but a hazard is not confirmed. */
function confirm({ flags }: RevertInvocation, plan: Plan, hazards: readonly Hazard[]): void {
  if (plan.counts.deleted > 0)
    printError(
      `Warning: this revert deletes ${keysText(plan.counts.deleted)} that did not exist then. To only bring back ` +
        "deleted keys, use --deleted-since.\n",
    );
  for (const { kind, text } of hazards) {
    if (flags[`allow-${kind}`]) continue;
    const message = `this revert ${text}. ${alternatives[kind]} To apply it anyway, add --allow-${kind}.`;
    if (flags.apply) throw new CommandError(ExitCode.Error, message);
    printError(`Warning: ${message}\n`);
  }
}

async function finish({ invocation: { flags }, session }: Run, plan: Plan, undoRevision: number): Promise<void> {
  if (!flags.apply) return showResult(session, { applied: false, ...plan.counts });
  // This comes first, so that it is known even if the command is killed.
  if (plan.writeCount > 0)
    printError(
      `To undo this, revert the same keys with --to-revision=${undoRevision}` +
        `${flags["only-missing"] ? ", and without --only-missing" : ""}. Writes made since then are undone too.\n`,
    );
  await applyPlan(session, plan);
  showResult(session, { applied: true, ...plan.counts, undoRevision });
}

export async function revertKeys(run: Run): Promise<void> {
  const { invocation, goal, session, selection, cluster, source } = run;
  const { flags } = invocation;
  const [{ reader }, includesLeased] = [cluster, flags["include-leased"]];
  const report = flags.namespace === "" ? null : new NamespaceReport(selection, flags.apply ? null : session.display);
  let changesPrefixKey = false;
  const onPlanned = (change: Change): void => {
    report?.add(change);
    changesPrefixKey ||= Buffer.compare((change.before ?? change.after)!.key, selection.range.key) === 0;
  };
  const plan = newPlan(invocation, session, { reader, includesLeased, onPlanned });
  // Reading a backup can take minutes, so this should fail first.
  if (report !== null) await currentNamespace(run);

  const current = new CurrentKeys(run);
  const namespace = new DeletedNamespace(run);
  const onSkip = (key: Uint8Array, why: string): void => {
    plan.counts.skipped++;
    printSkipped(key, why);
  };
  const options = { reader, onlyMissing: flags["only-missing"], cancelsDeletion: flags["cancel-deletion"], onSkip };
  const changes: AsyncIterable<Change> =
    goal === "state"
      ? alignKeys(current.keys, source.state())
      : undelete(goal === "namespace" ? namespace.objects() : deletedKeys(source, cluster), current, options);
  const { matchesNothing, hazards } = await planRevert(plan, changes);

  if (matchesNothing) throw new CommandError(ExitCode.Error, nothingText(run));
  report?.end(await currentNamespace(run));
  if (changesPrefixKey && plan.writeCount > 1)
    printError(
      `Warning: the argument is a prefix, so this also reverts ${keysText(plan.writeCount - 1)} with a longer name. ` +
        "To select one key, add --match '^KEY$'.\n",
    );
  confirm(invocation, plan, hazards);
  namespace.printOmissions();
  await finish(run, plan, current.revision);
  if (namespace.isIncomplete) throw new CommandError(ExitCode.Incomplete);
}
