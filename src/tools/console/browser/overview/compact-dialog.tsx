/** Confirms a compaction. The revision is fixed when the dialog opens. */
import { useEffect, useState } from "preact/hooks";
import { isOutcomeUnknown, write } from "../api.js";
import { numberText } from "../format.js";
import { outcomePollMs, UnknownOutcome } from "../keys/lost-response.js";
import { useAction, useCall, useShared } from "../state.js";
import { Dialog } from "../ui/dialog.js";
import { Loader, Notice } from "../ui/parts.js";

/** Checks the history until it is compacted, after the response to the compaction was lost. */
function LostCompaction({ revision, onApplied }: { revision: number; onApplied: () => void }) {
  const { data, error } = useCall("compactOutcome", { revision }, outcomePollMs);
  useEffect(() => {
    if (data?.isApplied) onApplied();
  }, [data?.isApplied]);
  if (error !== undefined || data?.isApplied !== false) return <UnknownOutcome />;
  return (
    <Notice tone="warn" title="The history has not been compacted so far.">
      It is safe to try again.
    </Notice>
  );
}

export function CompactDialog({ onClose }: { onClose: () => void }) {
  const { refresh } = useShared();
  const action = useAction();
  const current = useCall("revision", {});
  const [lost, setLost] = useState<number>();
  const finish = (revision: number): void => {
    onClose();
    refresh(`Compacted the history before revision ${numberText(revision)}.`);
  };
  const compact = async (revision: number): Promise<void> => {
    try {
      await write("compact", { revision });
      finish(revision);
    } catch (error) {
      if (!isOutcomeUnknown(error)) throw error;
      setLost(revision);
    }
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
      {lost !== undefined && !action.isBusy && <LostCompaction revision={lost} onApplied={() => finish(lost)} />}
    </Dialog>
  );
}
