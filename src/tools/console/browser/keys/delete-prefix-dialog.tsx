/** Confirms a recursive delete. It shows the count first, and deletes nothing that was written after the count. */
import { useEffect, useState } from "preact/hooks";
import { isOutcomeUnknown, write } from "../api.js";
import { counted, keyText, numberText } from "../format.js";
import { useAction, useCall, useShared } from "../state.js";
import { Dialog } from "../ui/dialog.js";
import { Loader, Notice } from "../ui/parts.js";
import { outcomePollMs, UnknownOutcome } from "./lost-response.js";

interface Deleted {
  readonly summary: string;
  /** A revision at which the keys still existed. */
  readonly undoRevision: number;
}

/** Counts the keys until they are gone, after the response to their deletion was lost. */
function LostDeletion({ prefix, revision, onEmpty }: { prefix: string; revision: number; onEmpty: () => void }) {
  const { data, error } = useCall("countPrefix", { prefix }, outcomePollMs);
  useEffect(() => {
    if (data?.keys === 0) onEmpty();
  }, [data?.keys]);
  if (error !== undefined || !data?.keys) return <UnknownOutcome />;
  return (
    <Notice tone="warn" title="The response was lost.">
      The prefix has {counted(data.keys, "key")} now. If those are new ones and the deletion was applied, reverting to
      revision {revision} undoes it. It is safe to try again.
    </Notice>
  );
}

export function DeletePrefixDialog({ prefix, onClose }: { prefix: string; onClose: () => void }) {
  const { refresh } = useShared();
  const action = useAction();
  const count = useCall("countPrefix", { prefix });
  const [hasConflict, setConflict] = useState(false);
  const { keys = 0, revision = 0 } = count.data ?? {};
  const [lost, setLost] = useState<number>();
  const [deleted, setDeleted] = useState<Deleted>();
  const finish = (result: Deleted): void => {
    setDeleted(result);
    refresh();
  };
  const remove = async (): Promise<void> => {
    try {
      const result = await write("deletePrefix", { prefix, revision });
      setConflict(!result.ok);
      if (!result.ok) return count.retry();
      // An earlier attempt, or another client, may have deleted the keys.
      if (result.deleted === 0) return finish({ summary: "The keys were already deleted.", undoRevision: revision });
      const summary = `Deleted ${counted(result.deleted, "key")} at revision ${numberText(result.revision)}.`;
      finish({ summary, undoRevision: result.revision - 1 });
    } catch (error) {
      if (!isOutcomeUnknown(error)) throw error;
      setLost(revision);
    }
  };
  if (deleted !== undefined)
    return (
      <Dialog title="Delete prefix" onClose={onClose}>
        <p role="status">{deleted.summary}</p>
        <p>
          To undo this, choose <strong>Revert prefix…</strong> with revision <strong>{deleted.undoRevision}</strong>{" "}
          before the next compaction. Kubernetes compacts every five minutes.
        </p>
      </Dialog>
    );
  const confirm = {
    label: keys === 0 ? "Delete" : `Delete ${counted(keys, "key")}`,
    action,
    isDanger: true,
    body: keys === 0 ? undefined : remove,
  };
  return (
    <Dialog title="Delete prefix" onClose={onClose} confirm={confirm}>
      {hasConflict && (
        <Notice tone="bad" title="Conflict: nothing was deleted.">
          Keys under this prefix were written after the count. This is the new count.
        </Notice>
      )}
      <Loader of={count}>
        {() => (
          <p>
            This deletes <strong>{counted(keys, "key")}</strong> under <code>{keyText(prefix)}</code>.
          </p>
        )}
      </Loader>
      {lost !== undefined && !action.isBusy && (
        <LostDeletion
          prefix={prefix}
          revision={lost}
          onEmpty={() => finish({ summary: "The response was lost, but the keys are deleted.", undoRevision: lost })}
        />
      )}
      <p class="muted">Their space becomes free when the history is compacted.</p>
    </Dialog>
  );
}
