/** Confirms a compaction. The revision is fixed when the dialog opens. */
import { write } from "../api.js";
import { numberText } from "../format.js";
import { useAction, useCall, useShared } from "../state.js";
import { Dialog } from "../ui/dialog.js";
import { Loader } from "../ui/parts.js";

export function CompactDialog({ onClose }: { onClose: () => void }) {
  const { refresh } = useShared();
  const action = useAction();
  const current = useCall("revision", {});
  const compact = async (revision: number): Promise<void> => {
    await write("compact", { revision });
    onClose();
    refresh(`Compacted the history before revision ${numberText(revision)}.`);
  };
  const { data } = current;
  return (
    <Dialog
      title="Compact history"
      onClose={onClose}
      confirm={{ label: "Compact", action, isDanger: true, body: data && (() => compact(data.revision)) }}
    >
      <Loader of={current}>
        {({ revision }) => (
          <>
            <p>
              This permanently discards all old versions and deleted keys before revision{" "}
              <strong>{numberText(revision)}</strong>. Watchers that are behind it must list their keys again.
            </p>
            <p class="muted">
              With <code>--auto-maintenance</code>, the members then shrink their files and clear a NOSPACE alarm by
              themselves. Otherwise run <code>etcdctl defrag --cluster --command-timeout=1h</code> and{" "}
              <code>etcdctl alarm disarm</code>.
            </p>
          </>
        )}
      </Loader>
    </Dialog>
  );
}
