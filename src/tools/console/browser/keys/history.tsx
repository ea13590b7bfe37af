/** The versions of a key, and what each of them changed. */
import { useState } from "preact/hooks";
import type { History, Version } from "../../protocol.js";
import { numberText, sizeText } from "../format.js";
import { linkTo } from "../route.js";
import { useCall, useShared } from "../state.js";
import { DiffView } from "../ui/code.js";
import { Icon } from "../ui/icon.js";
import { Card, Empty, Loader, Notice } from "../ui/parts.js";
import { RevealButton, type Secrecy } from "./reveal.js";
import { RevertDialog } from "./write-dialogs.js";

interface HistoryProps {
  name: string;
  /** The revision from which the list goes back. Default: the current one. */
  revision: number | undefined;
  /** The revision of the version whose change is shown. Default: the first in the list. */
  selected: number | undefined;
  secrecy: Secrecy;
}

export function HistoryTab(props: HistoryProps) {
  const loaded = useCall("history", { key: props.name, revision: props.revision });
  return <Loader of={loaded}>{(history) => <Versions {...props} history={history} />}</Loader>;
}

function Versions({
  name,
  revision,
  selected,
  secrecy,
  history: { versions, end },
}: HistoryProps & { history: History }) {
  const last = versions.at(-1);
  if (last === undefined)
    return end === "compacted" ? (
      <Empty icon="clock" title="This revision has been compacted" />
    ) : (
      <Empty icon="clock" title="This key does not exist">
        To see a deleted key, add <code>&amp;revision=N</code> to the address, with a revision at which it existed.
      </Empty>
    );
  const chosen = versions.find(({ modRevision }) => modRevision === selected) ?? versions[0]!;
  const isOldestKept = chosen === last && end === "compacted";
  // A version that was written before the last compaction is readable only at the last revision that it was current.
  const newer = versions[versions.indexOf(chosen) - 1];
  const readableAt = newer ? newer.modRevision - 1 : revision;
  return (
    <div class="history">
      <nav class="card versions" aria-label="Versions">
        {versions.map(({ version, modRevision, bytes }) => (
          <a
            href={linkTo("keys", { key: name, tab: "history", revision, change: modRevision })}
            aria-current={modRevision === chosen.modRevision ? "true" : undefined}
          >
            <strong>Version {numberText(version)}</strong>
            <span class="muted">
              Revision {numberText(modRevision)} · {sizeText(bytes)}
            </span>
          </a>
        ))}
        {end === "more" && (
          <a href={linkTo("keys", { key: name, tab: "history", revision: last.modRevision - 1 })}>Older versions…</a>
        )}
        {end === "compacted" && <p class="muted">Older versions have been compacted.</p>}
      </nav>
      <Change name={name} version={chosen} readableAt={readableAt} isOldestKept={isOldestKept} secrecy={secrecy} />
    </div>
  );
}

interface ChangeProps extends Pick<HistoryProps, "name" | "secrecy"> {
  version: Version;
  /** Undefined for the current version. */
  readableAt: number | undefined;
  isOldestKept: boolean;
}

function Change({ name, version: { version, modRevision }, readableAt, isOldestKept, secrecy }: ChangeProps) {
  const { allowWrites } = useShared();
  const [isReverting, setReverting] = useState(false);
  const from = version === 1 || isOldestKept ? undefined : modRevision - 1;
  const loaded = useCall("diff", {
    key: name,
    from,
    to: from === undefined ? readableAt : modRevision,
    reveal: secrecy.isRevealed,
  });
  const actions = (
    <>
      {loaded.data?.isSecret && <RevealButton secrecy={secrecy} />}
      <a class="button" href={linkTo("keys", { key: name, revision: readableAt })}>
        View value
      </a>
      {allowWrites && readableAt !== undefined && (
        <button type="button" onClick={() => setReverting(true)}>
          <Icon name="undo" /> Revert to this…
        </button>
      )}
    </>
  );
  return (
    <Card
      title={
        from === undefined
          ? `Version ${numberText(version)}`
          : `Version ${numberText(version - 1)} → ${numberText(version)}`
      }
      aside={actions}
    >
      {isOldestKept && (
        <Notice tone="plain">The previous version has been compacted, so the whole value is shown.</Notice>
      )}
      <Loader of={loaded}>{(diff) => <DiffView diff={diff} />}</Loader>
      {isReverting && (
        <RevertDialog
          name={name}
          modRevision={modRevision}
          readableAt={readableAt!}
          reveal={secrecy.isRevealed}
          onClose={() => setReverting(false)}
        />
      )}
    </Card>
  );
}
