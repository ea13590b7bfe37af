/** Reverts a prefix to a revision. It previews first, and overwrites nothing that was written after the preview. */
import { useEffect, useState } from "preact/hooks";
import type { RequestOf, ResponseOf } from "../../protocol.js";
import { call, isOutcomeUnknown, write } from "../api.js";
import { counted, keyText, numberText } from "../format.js";
import { useAction, useCall, useShared } from "../state.js";
import { Dialog } from "../ui/dialog.js";
import { ErrorNotice, Facts, Notice } from "../ui/parts.js";
import { outcomePollMs } from "./lost-response.js";

type Result = ResponseOf<"revertPrefix">;

const reasons = {
  conflict: "was changed by another client",
  leased: "has or had a lease",
  "lease-ended": "had a lease that has ended",
  "too-large": "is too large",
};

const writesOf = ({ created, changed, deleted }: Result): number => created + changed + deleted;

/** Repeats the preview until it succeeds, after the response to a revert was lost. */
function LostRevert({ request, onLoad }: { request: RequestOf<"revertPrefix">; onLoad: (result: Result) => void }) {
  const { data, error } = useCall("revertPrefix", request, outcomePollMs);
  useEffect(() => {
    if (data !== undefined) onLoad(data);
  }, [data]);
  return <ErrorNotice error={error} />;
}

export function RevertPrefixDialog({ prefix, onClose }: { prefix: string; onClose: () => void }) {
  const { refresh } = useShared();
  const action = useAction();
  const [input, setInput] = useState({ revision: "", onlyMissing: true, includeLeased: false });
  const [previewed, setPreviewed] = useState<{ input: object; result: Result }>();
  const [applied, setApplied] = useState<Result>();
  const [confirmed, setConfirmed] = useState<Result>();
  const [lost, setLost] = useState<{ input: object; undoRevision: number }>();
  const request = { ...input, prefix, revision: Number(input.revision) };
  const preview = previewed?.input === input ? previewed.result : undefined;
  const isConfirmed = confirmed === preview;
  const isFindingOut = lost?.input === input && preview === undefined;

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
      setLost({ input, undoRevision: preview!.revision });
    }
  };
  const confirm =
    preview === undefined
      ? { label: "Preview", action, isRead: true, body: isFindingOut ? undefined : load }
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
      {lost !== undefined && (
        <Notice tone="bad" title="The response was lost, so the revert may have been applied in whole or in part.">
          {isFindingOut && "The page finds out as soon as the console and the cluster respond. "}
          {lost.input === input && preview && "The preview shows what remains to be done. "}
          To undo the revert, revert to revision <strong>{lost.undoRevision}</strong>.
        </Notice>
      )}
      {isFindingOut && <LostRevert request={request} onLoad={(result) => setPreviewed({ input, result })} />}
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
