/** Confirms a recursive delete. It shows the count first, and deletes nothing that was written after the count. */
import { useState } from "preact/hooks";
import { call } from "../api.js";
import { counted, keyText } from "../format.js";
import { useAction, useCall, useShared } from "../state.js";
import { Dialog } from "../ui/dialog.js";
import { Loader, Notice } from "../ui/parts.js";

export function DeletePrefixDialog({ prefix, onClose }: { prefix: string; onClose: () => void }) {
  const { refresh } = useShared();
  const action = useAction();
  const count = useCall("countPrefix", { prefix });
  const [hasConflict, setConflict] = useState(false);
  const { keys = 0, revision = 0 } = count.data ?? {};
  const remove = async (): Promise<void> => {
    const { ok, deleted } = await call("deletePrefix", { prefix, revision });
    setConflict(!ok);
    if (!ok) return count.retry();
    onClose();
    refresh(`Deleted ${counted(deleted, "key")}.`);
  };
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
      <p class="muted">Their space becomes free when the history is compacted.</p>
    </Dialog>
  );
}
