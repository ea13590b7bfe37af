/** Reverts a prefix to a revision. It previews first, and overwrites nothing that was written after the preview. */
import { useState } from "preact/hooks";
import type { ResponseOf } from "../../protocol.js";
import { call, isOutcomeUnknown, write } from "../api.js";
import { counted, keyText, numberText } from "../format.js";
import { useAction, useShared } from "../state.js";
import { Dialog } from "../ui/dialog.js";
import { Facts, Notice } from "../ui/parts.js";

type Result = ResponseOf<"revertPrefix">;

const reasons = {
  conflict: "was changed by another client",
  leased: "has or had a lease",
  "lease-ended": "had a lease that has ended",
  "too-large": "is too large",
};

const writesOf = ({ created, changed, deleted }: Result): number => created + changed + deleted;

export function RevertPrefixDialog({ prefix, onClose }: { prefix: string; onClose: () => void }) {
  const { refresh } = useShared();
  const action = useAction();
  const [input, setInput] = useState({ revision: "", onlyMissing: true, includeLeased: false });
  const [previewed, setPreviewed] = useState<{ input: object; result: Result }>();
  const [applied, setApplied] = useState<Result>();
  const [confirmed, setConfirmed] = useState<Result>();
  const [lostAt, setLostAt] = useState<number>();
  const request = { ...input, prefix, revision: Number(input.revision) };
  const preview = previewed?.input === input ? previewed.result : undefined;
  const isConfirmed = confirmed === preview;

  if (applied !== undefined) {
    const summary = `Reverted ${counted(writesOf(applied), "key")}.`;
    const close = (): void => {
      onClose();
      refresh(summary);
    };
    return (
      <Dialog title="Revert prefix" onClose={close}>
        <p>
          {summary} To undo this, revert to revision <strong>{applied.revision}</strong>, which also reverts later
          writes of other clients.
        </p>
        <Skipped result={applied} />
      </Dialog>
    );
  }
  const load = async (): Promise<void> => setPreviewed({ input, result: await call("revertPrefix", request) });
  const apply = async (): Promise<void> => {
    try {
      setApplied(await write("revertPrefix", { ...request, previewedAt: preview!.revision, isConfirmed }));
    } catch (error) {
      setPreviewed(undefined);
      if (!isOutcomeUnknown(error)) throw error;
      setLostAt(preview!.revision);
      await load();
    }
  };
  const confirm =
    preview === undefined
      ? { label: "Preview", action, isRead: true, body: load }
      : {
          label: `Revert ${counted(writesOf(preview), "key")}`,
          action,
          isDanger: true,
          body: writesOf(preview) === 0 || (preview.warnings.length > 0 && !isConfirmed) ? undefined : apply,
        };
  return (
    <Dialog title="Revert prefix" onClose={onClose} confirm={confirm}>
      <p>
        This writes the keys under <code>{keyText(prefix)}</code> as they were at an earlier revision.
      </p>
      <label>
        Revision{" "}
        <input
          type="number"
          min="1"
          required
          value={input.revision}
          onInput={(event) => setInput({ ...input, revision: event.currentTarget.value })}
        />
      </label>
      <label class="row">
        <input
          type="checkbox"
          checked={input.onlyMissing}
          onChange={(event) => setInput({ ...input, onlyMissing: event.currentTarget.checked })}
        />
        Only create missing keys
      </label>
      <label class="row">
        <input
          type="checkbox"
          checked={input.includeLeased}
          onChange={(event) => setInput({ ...input, includeLeased: event.currentTarget.checked })}
        />
        Include keys with leases, such as locks
      </label>
      {lostAt !== undefined && (
        <Notice tone="bad" title="The response was lost, so the revert may have been applied in whole or in part.">
          The preview shows what remains to be done. To undo the revert, revert to revision <strong>{lostAt}</strong>.
        </Notice>
      )}
      {preview && (
        <>
          <Facts
            of={{
              Create: numberText(preview.created),
              Change: numberText(preview.changed),
              Delete: numberText(preview.deleted),
              Untouched: numberText(preview.untouched),
            }}
          />
          {preview.deleted > 0 && (
            <Notice tone="warn">This revert deletes {counted(preview.deleted, "key")} that did not exist then.</Notice>
          )}
          <Skipped result={preview} />
          {preview.warnings.length > 0 && (
            <>
              <Notice tone="bad">{preview.warnings.join(" ")}</Notice>
              <label class="row">
                <input
                  type="checkbox"
                  checked={isConfirmed}
                  onChange={(event) => setConfirmed(event.currentTarget.checked ? preview : undefined)}
                />
                Revert anyway
              </label>
            </>
          )}
        </>
      )}
    </Dialog>
  );
}

function Skipped({ result: { skipped, skippedKeys } }: { result: Result }) {
  if (skipped === 0) return null;
  return (
    <Notice tone="bad" title={`${counted(skipped, "key")} skipped.`}>
      {skippedKeys.map(({ key, reason }) => (
        <div>
          <code>{keyText(key)}</code> {reasons[reason]}.
        </div>
      ))}
    </Notice>
  );
}
