/** A key: its value, its history, and the actions on it. The parameter `revision` selects an older state. */
import { useState } from "preact/hooks";
import type { ValuePage, View } from "../../protocol.js";
import { call } from "../api.js";
import { numberText, sizeText } from "../format.js";
import { linkTo, numberIn, type Parameters } from "../route.js";
import { useAction, useCall, useShared } from "../state.js";
import { Code } from "../ui/code.js";
import { Icon } from "../ui/icon.js";
import { Badge, Empty, ErrorNotice, Facts, Loader, Notice, Tabs } from "../ui/parts.js";
import { Heading } from "./heading.js";
import { HistoryTab } from "./history.js";
import { RevealButton, type Secrecy } from "./reveal.js";
import { Snapshot } from "./snapshot.js";
import { DeleteDialog, EditDialog } from "./write-dialogs.js";

const viewTitles = { yaml: "YAML", json: "JSON", text: "Text", hex: "Hex" };
const views: readonly View[] = ["yaml", "json", "text", "hex"];

export function KeyPanel({ name, parameters }: { name: string; parameters: Parameters }) {
  const { allowWrites } = useShared();
  // This is not in the address, so that a shared link never reveals a secret.
  const [isRevealed, setRevealed] = useState(false);
  const [fold, setFold] = useState(true);
  const [dialog, setDialog] = useState<{ kind: "edit" | "delete"; revision: number }>();
  const [offsets, setOffsets] = useState<{ of: string; list: readonly number[] }>();
  const revision = numberIn(parameters, "revision");
  const view = views.find((each) => each === parameters["view"]);
  const isHistory = parameters["tab"] === "history";
  const pagesOf = `${revision} ${view} ${isRevealed} ${fold}`;
  const pages = offsets?.of === pagesOf ? offsets.list : [];
  const loaded = useCall("value", { key: name, revision, view, fold, reveal: isRevealed, offset: pages.at(-1) });
  const secrecy = { isRevealed, setRevealed };
  const current = revision === undefined ? loaded.data : undefined;
  const close = (): void => setDialog(undefined);
  const tabs = [
    { title: "Value", link: linkTo("keys", { key: name, revision }), isCurrent: !isHistory },
    { title: "History", link: linkTo("keys", { key: name, tab: "history", revision }), isCurrent: isHistory },
  ];
  const invalid = ["revision", "change"].find((each) => each in parameters && numberIn(parameters, each) === undefined);
  if (invalid !== undefined)
    return (
      <>
        <Heading name={name}>{null}</Heading>
        <Notice tone="bad" title="The address is invalid.">
          <code>{invalid}</code> must be a positive integer, not "{parameters[invalid]}".{" "}
          <a href={linkTo("keys", { key: name })}>Show the key's current state</a>
        </Notice>
      </>
    );
  const isMasked = current?.isSecret === true && !isRevealed;
  return (
    <>
      <Heading name={name}>
        {revision === undefined && <Snapshot subject="Value" timeMs={loaded.timeMs} />}
        {allowWrites && current && (
          <>
            <button
              type="button"
              disabled={isMasked}
              title={isMasked ? "Reveal the secret first" : undefined}
              onClick={() => setDialog({ kind: "edit", revision: current.modRevision })}
            >
              <Icon name="edit" /> Edit
            </button>
            <button
              type="button"
              class="danger"
              onClick={() => setDialog({ kind: "delete", revision: current.modRevision })}
            >
              <Icon name="trash" /> Delete…
            </button>
          </>
        )}
      </Heading>
      <Tabs label="Views of the key" tabs={tabs} />
      {revision !== undefined && (
        <Notice tone="info">
          This is the key as of revision {numberText(revision)}.{" "}
          <a href={linkTo("keys", { key: name })}>Show its current state</a>
        </Notice>
      )}
      {isHistory ? (
        <HistoryTab name={name} revision={revision} selected={numberIn(parameters, "change")} secrecy={secrecy} />
      ) : (
        <Loader of={loaded}>
          {(value) =>
            value === null ? (
              <Empty icon="key" title="This key does not exist">
                It may have been deleted, or its lease may have expired.
              </Empty>
            ) : (
              <>
                <ValueTab
                  name={name}
                  revision={revision}
                  value={value}
                  secrecy={secrecy}
                  fold={fold}
                  setFold={setFold}
                />
                {(pages.length > 0 || value.next !== null) && (
                  <div class="row end">
                    <span class="muted">Part {pages.length + 1} of a large value</span>
                    <button
                      type="button"
                      disabled={pages.length === 0}
                      onClick={() => setOffsets({ of: pagesOf, list: pages.slice(0, -1) })}
                    >
                      Previous
                    </button>
                    <button
                      type="button"
                      disabled={value.next === null}
                      onClick={() => setOffsets({ of: pagesOf, list: [...pages, value.next!] })}
                    >
                      Next
                    </button>
                  </div>
                )}
              </>
            )
          }
        </Loader>
      )}
      {dialog?.kind === "edit" && (
        <EditDialog name={name} shown={dialog.revision} reveal={isRevealed} onClose={close} />
      )}
      {dialog?.kind === "delete" && (
        <DeleteDialog name={name} expected={dialog.revision} reveal={isRevealed} onClose={close} />
      )}
    </>
  );
}

async function download(key: string, revision: number | undefined, reveal: boolean): Promise<void> {
  const { encoding, content } = await call("source", { key, revision, reveal });
  const text = encoding === "crlf" ? content.replaceAll("\n", "\r\n") : content;
  const part = encoding === "hex" ? Uint8Array.from(content.match(/\w\w/g) ?? [], (pair) => parseInt(pair, 16)) : text;
  const href = URL.createObjectURL(new Blob([part], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), {
    href,
    download: key.replace(/^\W+/, "").replace(/[^\w.-]+/g, "_") || "value",
  }).click();
  URL.revokeObjectURL(href);
}

function ValueTab({
  name,
  revision,
  value,
  secrecy,
  fold,
  setFold,
}: {
  name: string;
  revision: number | undefined;
  value: ValuePage;
  secrecy: Secrecy;
  fold: boolean;
  setFold: (fold: boolean) => void;
}) {
  const { lease, view, isSecret } = value;
  const saving = useAction();
  const tabs = views
    .filter((each) => value.views.includes(each))
    .map((each) => {
      return {
        title: viewTitles[each],
        link: linkTo("keys", { key: name, revision, view: each }),
        isCurrent: each === view,
      };
    });
  const facts = {
    Size: sizeText(value.bytes),
    Version: numberText(value.version),
    "Modified at revision": numberText(value.modRevision),
    "Created at revision": numberText(value.createRevision),
    Lease:
      lease === null ? (
        "None"
      ) : (
        <a class="mono" href={linkTo("leases", { id: lease })}>
          {lease}
        </a>
      ),
  };
  return (
    <>
      <Facts of={facts} />
      {value.note !== null && <Notice tone="plain">{value.note}</Notice>}
      <ErrorNotice error={saving.error} />
      <div class="card">
        <div class="card-head">
          <div class="row">
            {tabs.length > 0 && <Tabs kind="segments" label="Formats" tabs={tabs} />}
            <Badge tone="info">{value.format}</Badge>
          </div>
          <div class="row">
            {value.hasManagedFields && (view === "yaml" || view === "json") && (
              <button type="button" onClick={() => setFold(!fold)}>
                {fold ? "Show" : "Fold"} managedFields
              </button>
            )}
            {isSecret && <RevealButton secrecy={secrecy} />}
            {(!isSecret || secrecy.isRevealed) && (
              <button type="button" onClick={() => saving.run(() => download(name, revision, secrecy.isRevealed))}>
                <Icon name="download" /> Download
              </button>
            )}
          </div>
        </div>
        {view === null ? (
          <Empty icon="lock" title="This value is masked">
            It is sent to the browser only when you reveal it.
          </Empty>
        ) : value.bytes === 0 ? (
          <Empty icon="key" title="The value is empty" />
        ) : (
          <Code content={value.content} view={view} firstLine={value.firstLine} />
        )}
      </div>
    </>
  );
}
