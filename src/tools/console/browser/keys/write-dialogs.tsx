/** The dialogs that create, edit, revert and delete one key. After a conflict, each shows it and asks again. */
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { RequestOf, ResponseOf, Source, WriteResult } from "../../protocol.js";
import { call, isOutcomeUnknown, write } from "../api.js";
import { keyText, numberText } from "../format.js";
import { linkTo, navigate } from "../route.js";
import { useAction, useCall, useShared } from "../state.js";
import { DiffView } from "../ui/code.js";
import { Dialog } from "../ui/dialog.js";
import { ErrorNotice, Loader, Loading, Notice } from "../ui/parts.js";
import { LostResponse } from "./lost-response.js";

const outcomes = { Create: "Created", Save: "Saved", Revert: "Reverted", Delete: "Deleted" };

/** A call that writes one key, without the fields `key` and `expected`. */
type KeyWrite = {
  [Name in "put" | "revert" | "delete"]: { call: Name; fields: Omit<RequestOf<Name>, "key" | "expected"> };
}["put" | "revert" | "delete"];

interface KeyProps {
  name: string;
  reveal: boolean;
  onClose: () => void;
}

interface WriteProps extends KeyProps {
  title: string;
  verb: keyof typeof outcomes;
  /** The modification revision that the user saw, or 0 for an absent key. Undefined while it is loading. */
  expected: number | undefined;
  change: KeyWrite;
  /** The key's lease when the user saw it. */
  lease?: string | null | undefined;
  /** Returns the address to show after the write. */
  linkAfter?: (revision: number) => string;
  hasDraft?: boolean;
  children: ComponentChildren;
}

function Difference({ name, from, to, reveal }: { name: string; from: number; to: number; reveal: boolean }) {
  const loaded = useCall("diff", { key: name, from: from || undefined, to, reveal });
  return (
    <div class="card">
      <Loader of={loaded}>{(diff) => <DiffView diff={diff} />}</Loader>
    </div>
  );
}

function LeaseChange({ before, after }: { before: string; after: string | null }) {
  return (
    <Notice tone="warn" title={`The key no longer has its lease ${before}.`}>
      {after === null ? "If you save, the key never expires." : `If you save, the key keeps the lease ${after}.`}
    </Notice>
  );
}

function WriteDialog(props: WriteProps) {
  const { title, verb, name, reveal, expected, change, lease, linkAfter, hasDraft = false, onClose, children } = props;
  const { refresh } = useShared();
  const action = useAction();
  const [found, setFound] = useState<WriteResult & { name: string }>();
  const [lost, setLost] = useState<RequestOf<"outcome">>();
  const conflict = found?.name === name ? found.revision : undefined;
  /** `revision` is 0 for a delete whose revision is unknown. */
  const finish = ({ key, expected: replaced }: RequestOf<"outcome">, revision: number, note = ""): void => {
    const done =
      verb === "Create" && replaced > 0 ? "Overwrote" : verb === "Save" && replaced === 0 ? "Created" : outcomes[verb];
    onClose();
    navigate(linkAfter?.(revision || replaced + 1) ?? linkTo("keys", { key }));
    refresh(`${done} the key${revision === 0 ? "" : ` at revision ${numberText(revision)}`}${note}.`);
  };
  const submit = async (): Promise<void> => {
    const request = { ...change.fields, key: name, expected: conflict ?? expected! };
    try {
      const result = await write(change.call, request);
      if (result.ok) return finish(request, result.revision, lease && result.lease === null ? ", without a lease" : "");
      // The conflict may be with the user's own earlier attempt.
      const earlier = lost && (await call("outcome", lost));
      if (earlier?.state === "applied") return finish(lost!, earlier.revision, ", with the earlier attempt");
      setLost(undefined);
      setFound({ ...result, name });
    } catch (error) {
      if (!isOutcomeUnknown(error)) throw error;
      setLost(request);
    }
  };
  const anyway = verb === "Create" && conflict !== 0 ? "Overwrite" : `${verb} anyway`;
  const confirm = {
    label: conflict === undefined ? verb : anyway,
    action,
    isDanger: verb === "Delete" || conflict !== undefined,
    body: expected === undefined ? undefined : submit,
  };
  const showsConflict = conflict !== undefined && lost === undefined;
  return (
    <Dialog
      title={title}
      onClose={onClose}
      confirm={confirm}
      hasDraft={hasDraft}
      isWide={verb !== "Delete" || conflict !== undefined}
    >
      {children}
      {showsConflict && (
        <Notice tone="bad" title="Conflict: nothing was changed.">
          {conflict === 0
            ? "The key has been deleted by another client, or has expired."
            : expected === 0
              ? "The key already exists, with this value:"
              : `Another client wrote the key at revision ${numberText(conflict)}:`}
        </Notice>
      )}
      {showsConflict && conflict > 0 && <Difference name={name} from={expected!} to={conflict} reveal={reveal} />}
      {showsConflict && lease && found!.lease !== lease && <LeaseChange before={lease} after={found!.lease} />}
      {lost && !action.isBusy && <LostResponse write={lost} onApplied={({ revision }) => finish(lost, revision)} />}
    </Dialog>
  );
}

/** Matches as much as the editor shows at once, which is 1,024 lines of hexadecimal. Megabytes would freeze the tab. */
const partPattern = /.{1,49152}/gsu;

function Editor({ source, onChange }: { source: Source; onChange: (source: Source) => void }) {
  const [parts, setParts] = useState<readonly string[]>(() => source.content.match(partPattern) ?? [""]);
  const [index, setIndex] = useState(0);
  const edit = (text: string): void => {
    const edited = parts.with(index, text);
    setParts(edited);
    onChange({ ...source, content: edited.join("") });
  };
  return (
    <>
      <label>
        {source.encoding === "hex" ? "Value, as hexadecimal bytes" : "Value"}
        <textarea
          key={index}
          rows={12}
          spellcheck={false}
          value={parts[index]}
          onInput={(event) => edit(event.currentTarget.value)}
        />
      </label>
      {parts.length > 1 && (
        <label class="row">
          Part of this large value
          <select value={index} onChange={(event) => setIndex(event.currentTarget.selectedIndex)}>
            {parts.map((_, i) => (
              <option value={i}>
                {i + 1} of {parts.length}
              </option>
            ))}
          </select>
        </label>
      )}
    </>
  );
}

export function CreateDialog({ name: prefix, onClose }: Omit<KeyProps, "reveal">) {
  // A text field drops line breaks, so it holds only what follows the last one.
  const fixed = /^.*[\r\n]/s.exec(prefix)?.[0] ?? "";
  const [rest, setRest] = useState(prefix.slice(fixed.length));
  const name = fixed + rest;
  const [source, setSource] = useState<Source>({ encoding: "text", content: "" });
  return (
    <WriteDialog
      title="New key"
      verb="Create"
      name={name}
      reveal={false}
      expected={0}
      hasDraft={name !== prefix || source.content !== ""}
      change={{ call: "put", fields: source }}
      onClose={onClose}
    >
      <label>
        <span>
          Key
          {fixed !== "" && (
            <>
              , after <code>{keyText(fixed)}</code>
            </>
          )}
        </span>
        <input
          class="mono"
          required={fixed === ""}
          autofocus
          spellcheck={false}
          value={rest}
          onInput={(event) => setRest(event.currentTarget.value)}
        />
      </label>
      <Editor source={source} onChange={setSource} />
      <label class="row">
        <input
          type="checkbox"
          onChange={(event) => setSource({ ...source, encoding: event.currentTarget.checked ? "hex" : "text" })}
        />
        The value is hexadecimal
      </label>
    </WriteDialog>
  );
}

/** `shown` is the modification revision of the value on the page. */
export function EditDialog({ name, shown, reveal, onClose }: KeyProps & { shown: number }) {
  // Loaded once, so that a refresh replaces neither the draft nor the revision that it is based on.
  const loading = useAction();
  const [original, setOriginal] = useState<ResponseOf<"source">>();
  const [edited, setEdited] = useState<Source>();
  const draft = edited ?? original;
  useEffect(() => loading.run(async () => setOriginal(await call("source", { key: name, reveal }))), []);
  const { encoding = "text", content = "" } = draft ?? {};
  return (
    <WriteDialog
      title="Edit value"
      verb="Save"
      name={name}
      reveal={reveal}
      expected={original?.modRevision}
      hasDraft={draft?.content !== original?.content}
      change={{ call: "put", fields: { encoding, content, lease: original?.lease ?? undefined } }}
      lease={original?.lease}
      onClose={onClose}
    >
      <p class="mono muted">{keyText(name)}</p>
      <ErrorNotice error={loading.error} />
      {loading.isBusy && <Loading />}
      {original && original.modRevision !== shown && (
        <>
          <Notice tone="warn" title="The value has changed since the page showed it.">
            You are editing the newer one, of revision {numberText(original.modRevision)}:
          </Notice>
          <Difference name={name} from={shown} to={original.modRevision} reveal={reveal} />
        </>
      )}
      {draft?.content.startsWith("6b 38 73") && draft.encoding === "hex" && (
        <Notice tone="warn">
          Kubernetes wrote this value, and cannot read it if an edit makes it invalid. Prefer <code>kubectl edit</code>.
        </Notice>
      )}
      {draft && <Editor source={draft} onChange={setEdited} />}
    </WriteDialog>
  );
}

export function DeleteDialog({ expected, ...props }: KeyProps & { expected: number }) {
  const key = props.name;
  const linkAfter = (revision: number): string => linkTo("keys", { key, tab: "history", revision: revision - 1 });
  return (
    <WriteDialog
      {...props}
      title="Delete key"
      verb="Delete"
      expected={expected}
      change={{ call: "delete", fields: {} }}
      linkAfter={linkAfter}
    >
      <p class="mono">{keyText(key)}</p>
      <p class="muted">You can restore it from its history until the next compaction.</p>
    </WriteDialog>
  );
}

interface RevertProps extends KeyProps {
  /** The revision that wrote the version, which may have been compacted. */
  modRevision: number;
  /** A revision at which the version can be read. */
  readableAt: number;
}

export function RevertDialog({ modRevision, readableAt, ...props }: RevertProps) {
  const { name: key, reveal } = props;
  const loading = useAction();
  const [expected, setExpected] = useState<number>();
  useEffect(() => loading.run(async () => setExpected((await call("value", { key }))?.modRevision ?? 0)), []);
  return (
    <WriteDialog
      {...props}
      title="Revert value"
      verb="Revert"
      expected={expected}
      change={{ call: "revert", fields: { revision: readableAt } }}
    >
      <p>
        This writes the value of revision {numberText(modRevision)} as a new version.{" "}
        {expected === 0
          ? "The deleted key returns with its old lease, or without one if that has ended."
          : "The key keeps its current lease."}
      </p>
      <ErrorNotice error={loading.error} />
      {expected !== undefined && <Difference name={key} from={expected} to={readableAt} reveal={reveal} />}
    </WriteDialog>
  );
}
