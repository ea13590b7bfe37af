/**
 * etcdctl revert (an etcd-ts extension): undoes deletes and overwrites in a running cluster. See docs/revert.md.
 *
 * A `Source` supplies the old values of a `Selection`, from the cluster or through etcdutl. The goal decides which of them
 * return: a whole state, `deletedKeys` or a `DeletedNamespace`. `revertKeys` plans, checks and writes them.
 *
 * Invariants: nothing is written before the source has been read to its end. Memory does not grow with the number of
 * keys. A key that the user asked for and does not get is reported, and the exit code is then not 0.
 */
import { command } from "../../cli/index.js";
import { Session } from "../session.js";
import { listChanges } from "./list-changes.js";
import { listDeletions } from "./list-deletions.js";
import { OldRevisions } from "./old-revisions.js";
import { goalOf, revertFlags } from "./options.js";
import { revertKeys } from "./revert-keys.js";
import { Selection } from "./selection.js";
import { Source } from "./source.js";

export const revertCommand = command({
  use: "revert <prefix>",
  short: "Brings back deleted keys, or reverts a prefix to a revision or time",
  long: `Brings back deleted keys, or reverts a prefix to a revision or time.

--list-deletions and --list-changes find the revision of an accident. Then choose what to undo:

  --deleted-since REVISION   Brings back each deleted key with its last value, and touches nothing else.
  --to-revision REVISION     Makes the prefix equal to what it was. This also undoes all later writes.
  --namespace NAME           Brings back a deleted Kubernetes namespace. The prefix defaults to /registry/.

Without --apply, it only previews the changes. A key is skipped if it has a lease, or if another client
changes it during the revert. The exit code is then 7.`,
  isExtension: true,
  flags: revertFlags,
  run: async (invocation) => {
    const goal = goalOf(invocation);
    const selection = new Selection(invocation, goal);
    const session = await Session.of(invocation);
    const cluster = await OldRevisions.open(session, selection.range);
    const run = { invocation, goal, session, selection, cluster, source: new Source(invocation, selection, cluster) };
    if (goal === "list-deletions") await listDeletions(run);
    else if (goal === "list-changes") await listChanges(run);
    else await revertKeys(run);
  },
});
