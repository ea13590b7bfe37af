/** A prefix: what takes up its space, its live changes, and the actions on it. */
import { useState } from "preact/hooks";
import type { Child, Sizes, Totals } from "../../protocol.js";
import { nameText, numberText, percentText, sizeText } from "../format.js";
import { linkTo, linkToChild } from "../route.js";
import { useCall, useShared } from "../state.js";
import { Icon } from "../ui/icon.js";
import { Empty, Facts, Loader, Meter, Notice, Table, Tabs } from "../ui/parts.js";
import { Changes } from "./changes.js";
import { DeletePrefixDialog } from "./delete-prefix-dialog.js";
import { Heading } from "./heading.js";
import { RevertPrefixDialog } from "./revert-prefix-dialog.js";
import { Treemap, weightOf } from "./treemap.js";
import { CreateDialog } from "./write-dialogs.js";

/** If the unlisted children take more than this share, a treemap would be one gray tile. */
const restShareMax = 0.9;

export function PrefixPanel({ prefix, tab }: { prefix: string; tab: string | undefined }) {
  const { allowWrites } = useShared();
  const [dialog, setDialog] = useState<"create" | "revert" | "delete">();
  const close = (): void => setDialog(undefined);
  const tabs = [
    { title: "Sizes", link: linkTo("keys", { prefix }), isCurrent: tab !== "changes" },
    { title: "Live changes", link: linkTo("keys", { prefix, tab: "changes" }), isCurrent: tab === "changes" },
  ];
  return (
    <>
      <Heading name={prefix}>
        {allowWrites && (
          <button type="button" onClick={() => setDialog("create")}>
            <Icon name="plus" /> New key
          </button>
        )}
        {allowWrites && prefix !== "" && (
          <button type="button" onClick={() => setDialog("revert")}>
            Revert prefix…
          </button>
        )}
        {allowWrites && prefix !== "" && (
          <button type="button" class="danger" onClick={() => setDialog("delete")}>
            <Icon name="trash" /> Delete prefix…
          </button>
        )}
      </Heading>
      <Tabs label="Views of the prefix" tabs={tabs} />
      {tab === "changes" ? <Changes prefix={prefix} /> : <SizesTab prefix={prefix} />}
      {dialog === "create" && <CreateDialog name={prefix} onClose={close} />}
      {dialog === "revert" && <RevertPrefixDialog prefix={prefix} onClose={close} />}
      {dialog === "delete" && <DeletePrefixDialog prefix={prefix} onClose={close} />}
    </>
  );
}

function SizesTab({ prefix }: { prefix: string }) {
  const loaded = useCall("sizes", { prefix });
  return <Loader of={loaded}>{(sizes) => <Breakdown prefix={prefix} sizes={sizes} />}</Loader>;
}

function Breakdown({ prefix, sizes }: { prefix: string; sizes: Sizes }) {
  const { total, children, rest, largestKeys, remainder, hasHistory, caveats } = sizes;
  const notice = caveats.length > 0 && <Notice tone="plain">{caveats.join(" ")}</Notice>;
  if (weightOf(total) === 0 && total.keys === 0)
    return (
      <>
        {notice}
        <Empty icon="group" title={prefix === "" ? "The store is empty" : "No keys have this prefix"} />
      </>
    );
  const cells = (part: Totals, isEstimate = false) => (
    <>
      <td class="number">{numberText(part.keys)}</td>
      <td class="number">
        {isEstimate && "≈"}
        {sizeText(part.bytes)}
      </td>
      {hasHistory && <td class="number muted">{part.oldBytes === 0 ? "–" : sizeText(part.oldBytes)}</td>}
      <td>
        <span class="gauge">
          <Meter share={part.bytes / weightOf(total)} faint={part.oldBytes / weightOf(total)} />{" "}
          {percentText(weightOf(part) / weightOf(total))}
        </span>
      </td>
    </>
  );
  const columns = ["#Keys", "#Size", ...(hasHistory ? ["#Old revisions"] : []), "Share"];
  const row = (child: Child) => (
    <tr>
      <td class="fill">
        <a href={linkToChild(child)}>
          <Icon name={child.isGroup ? "group" : "key"} /> {nameText(child.name, prefix)}
        </a>
      </td>
      {cells(child, child.isEstimate)}
    </tr>
  );
  return (
    <>
      <Facts
        of={{
          Keys: numberText(total.keys),
          Size: sizeText(total.bytes),
          "Old revisions": hasHistory ? sizeText(total.oldBytes) : undefined,
        }}
      />
      {notice}
      {total.oldBytes > total.bytes && (
        <Notice tone="plain">
          Most of this space holds old revisions and deleted keys. It becomes free when the history is compacted.
        </Notice>
      )}
      {weightOf(rest) < restShareMax * weightOf(total) && <Treemap sizes={sizes} />}
      <div class="card">
        <Table label="Largest children" columns={["Name", ...columns]}>
          {children.map(row)}
          {(rest.keys > 0 || weightOf(rest) > 0) && (
            <tr>
              <td class="fill muted">All others</td>
              {cells(rest)}
            </tr>
          )}
        </Table>
      </div>
      {largestKeys.length > 0 && (
        <div class="card">
          <Table label="Largest keys" columns={["Largest keys", ...columns]}>
            {largestKeys.map(row)}
          </Table>
        </div>
      )}
      <p class="muted">{remainder}</p>
    </>
  );
}
