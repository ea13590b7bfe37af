/** The dialogs that create, edit, revert and delete one key. After a conflict, each shows it and asks again. */
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { Source, WriteResult } from "../../protocol.js";
import { call, CallError } from "../api.js";
import { keyText, numberText } from "../format.js";
import { linkTo, navigate } from "../route.js";
import { useAction, useCall, useShared } from "../state.js";
import { DiffView } from "../ui/code.js";
import { Dialog } from "../ui/dialog.js";
import { ErrorNotice, Loader, Loading, Notice } from "../ui/parts.js";

const outcomes = { Create: "Created", Save: "Saved", Revert: "Reverted", Delete: "Deleted" };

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
  write: (expected: number) => Promise<WriteResult>;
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

/** Without a response from the console, the page cannot know whether the write reached the cluster. */
function rethrowWriteError(error: unknown): never {
  if (error instanceof CallError) throw error;
  throw new CallError("outcome-unknown", "The console did not respond. Check that etcdctl console is still running.");
}

function WriteDialog({
  title,
  verb,
  name,
  reveal,
  expected,
  write,
  linkAfter,
  hasDraft = false,
  onClose,
  children,
}: WriteProps) {
  const { refresh } = useShared();
  const action = useAction();
  const [found, setFound] = useState<{ name: string; revision: number }>();
  const conflict = found?.name === name ? found.revision : undefined;
  const submit = async (): Promise<void> => {
    const { ok, revision } = await write(conflict ?? expected!).catch(rethrowWriteError);
    if (!ok) return setFound({ name, revision });
    onClose();
    navigate(linkAfter?.(revision) ?? linkTo("keys", { key: name }));
    refresh(`${outcomes[verb]} the key at revision ${numberText(revision)}.`);
  };
  const isDanger = verb === "Delete" || conflict !== undefined;
  const confirm = {
    label: conflict === undefined ? verb : `${verb} anyway`,
    action,
    isDanger,
    body: expected === undefined ? undefined : submit,
  };
  return (
    <Dialog
      title={title}
      onClose={onClose}
      confirm={confirm}
      hasDraft={hasDraft}
      isWide={verb !== "Delete" || conflict !== undefined}
    >
      {children}
      {conflict !== undefined && (
        <Notice tone="bad" title="Conflict: nothing was changed.">
          {conflict === 0
            ? "The key has been deleted by another client."
            : expected === 0
              ? "The key already exists, with this value:"
              : `Another client wrote the key at revision ${numberText(conflict)}:`}
        </Notice>
      )}
      {conflict !== undefined && conflict > 0 && (
        <Difference name={name} from={expected!} to={conflict} reveal={reveal} />
      )}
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
  const [name, setName] = useState(prefix);
  const [source, setSource] = useState<Source>({ encoding: "text", content: "" });
  return (
    <WriteDialog
      title="New key"
      verb="Create"
      name={name}
      reveal={false}
      expected={0}
      hasDraft={name !== prefix || source.content !== ""}
      write={(expected) => call("put", { key: name, expected, ...source })}
      onClose={onClose}
    >
      <label>
        Key
        <input
          class="mono"
          required
          autofocus
          spellcheck={false}
          value={name}
          onInput={(event) => setName(event.currentTarget.value)}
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

export function EditDialog({ name, reveal, onClose }: KeyProps) {
  // Loaded once, so that a refresh replaces neither the draft nor the revision that it is based on.
  const loading = useAction();
  const [original, setOriginal] = useState<Source & { modRevision: number }>();
  const [edited, setEdited] = useState<Source>();
  const draft = edited ?? original;
  useEffect(() => loading.run(async () => setOriginal(await call("source", { key: name, reveal }))), []);
  const write = (expected: number): Promise<WriteResult> =>
    call("put", { key: name, expected, encoding: draft!.encoding, content: draft!.content });
  return (
    <WriteDialog
      title="Edit value"
      verb="Save"
      name={name}
      reveal={reveal}
      expected={original?.modRevision}
      hasDraft={draft?.content !== original?.content}
      write={write}
      onClose={onClose}
    >
      <p class="mono muted">{keyText(name)}</p>
      <ErrorNotice error={loading.error} />
      {loading.isBusy && <Loading />}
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
      write={(at) => call("delete", { key, expected: at })}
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
      write={(at) => call("revert", { key, expected: at, revision: readableAt })}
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
