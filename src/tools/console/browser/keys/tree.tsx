/** The key tree. Only the rows in view exist as elements, and pages of children load as they scroll into view. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Child } from "../../protocol.js";
import { ancestorsOf, compactText, nameText, sizeText } from "../format.js";
import { linkToChild, navigate } from "../route.js";
import { useShared } from "../state.js";
import { Icon } from "../ui/icon.js";
import { errorTitles } from "../ui/parts.js";
import { Snapshot } from "./snapshot.js";
import { TreeModel, type Row } from "./tree-model.js";

/** Must match the height of .tree-row. */
const rowHeight = 28;
const indentWidth = 14;
/** Rows that are rendered beyond each edge of the view. */
const overscan = 10;

const placeholders = { more: "Loading…", empty: "No keys", limit: "Use search to reach later keys" };

export function Tree({ selected }: { selected: Pick<Child, "name" | "isGroup"> }) {
  const { separator, generation } = useShared();
  const [, setVersion] = useState(0);
  const [model] = useState(() => new TreeModel(() => setVersion((version) => version + 1)));
  const [scrollTop, setScrollTop] = useState(0);
  const [cursor, setCursor] = useState(0);
  const element = useRef<HTMLDivElement>(null);
  const { rows } = model;
  const active = Math.min(cursor, rows.length - 1);
  const selectedAt = rows.findIndex(
    (row) => row.kind === "child" && row.child.name === selected.name && row.child.isGroup === selected.isGroup,
  );
  const first = Math.max(0, Math.floor(scrollTop / rowHeight) - overscan);
  const shown = rows.slice(first, first + Math.ceil(screen.height / rowHeight) + 2 * overscan);

  const moveTo = (index: number): void => {
    const at = Math.max(0, Math.min(model.rows.length - 1, index));
    const view = element.current!;
    view.scrollTop = Math.min(at * rowHeight, Math.max(view.scrollTop, (at + 1) * rowHeight - view.clientHeight));
    setCursor(at);
  };
  const toggle = (row: Row): void => {
    if (row.kind !== "child" || !row.child.isGroup) return;
    if (row.isExpanded) model.collapse(row.child.name);
    else model.expand([row.child.name]);
  };
  const open = (row: Row): void => {
    if (row.kind === "error") void model.loadMore(row.parent);
    if (row.kind !== "child") return;
    if (row === rows[selectedAt]) toggle(row);
    else navigate(linkToChild(row.child));
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const row = rows[active]!;
    const isGroup = row.kind === "child" && row.child.isGroup;
    const isExpanded = row.kind === "child" && row.isExpanded;
    const page = Math.floor(element.current!.clientHeight / rowHeight);
    const actions: Partial<Record<string, () => void>> = {
      ArrowDown: () => moveTo(active + 1),
      ArrowUp: () => moveTo(active - 1),
      PageDown: () => moveTo(active + page),
      PageUp: () => moveTo(active - page),
      Home: () => moveTo(0),
      End: () => moveTo(rows.length - 1),
      ArrowRight: () => (isGroup && !isExpanded ? toggle(row) : moveTo(active + Number(isExpanded))),
      ArrowLeft: () =>
        isExpanded ? toggle(row) : moveTo(rows.findLastIndex(({ level }, i) => i < active && level < row.level)),
      Enter: () => open(row),
    };
    if (actions[event.key] === undefined || event.altKey) return;
    event.preventDefault();
    actions[event.key]!();
  };

  useLayoutEffect(() => model.reload(), [generation]);
  useLayoutEffect(() => model.expand(ancestorsOf(selected.name, separator)), [selected.name]);
  useLayoutEffect(() => {
    if (selected.name === "") moveTo(0);
    if (selectedAt < 0) return;
    const view = element.current!;
    const offset = selectedAt * rowHeight - view.scrollTop;
    if (offset < 0 || offset + rowHeight > view.clientHeight) view.scrollTop += offset - view.clientHeight / 3;
    setCursor(selectedAt);
  }, [selected.name, selectedAt >= 0]);
  useLayoutEffect(() => {
    for (const row of shown) if (row.kind === "more") void model.loadMore(row.parent);
  });

  return (
    <>
      {" "}
      <div
        ref={element}
        class="tree"
        role="tree"
        aria-label="Keys"
        tabIndex={0}
        aria-activedescendant={active >= first && active < first + shown.length ? `row-${active}` : undefined}
        onScroll={(event) => setScrollTop(event.currentTarget.scrollTop)}
        onKeyDown={onKeyDown}
      >
        <div style={{ height: `${rows.length * rowHeight}px`, paddingTop: `${first * rowHeight}px` }}>
          {shown.map((row, i) => (
            <div
              key={first + i}
              id={`row-${first + i}`}
              class={first + i === active ? "tree-row active" : "tree-row"}
              role="treeitem"
              aria-level={row.level}
              aria-selected={first + i === selectedAt}
              aria-expanded={row.kind === "child" && row.child.isGroup ? row.isExpanded : undefined}
              style={{ paddingLeft: `${(row.level - 1) * indentWidth + 4}px` }}
              onClick={(event) => {
                setCursor(first + i);
                (event.target instanceof Element && event.target.closest(".twisty") ? toggle : open)(row);
              }}
            >
              <RowContent row={row} />
            </div>
          ))}
        </div>
      </div>
      <Snapshot subject="Counts" timeMs={model.timeMs} />
    </>
  );
}

function RowContent({ row }: { row: Row }) {
  if (row.kind === "error")
    return (
      <span class="placeholder" title={row.error.message}>
        {errorTitles[row.error.kind]} Select to retry.
      </span>
    );
  if (row.kind !== "child") return <span class="placeholder">{placeholders[row.kind]}</span>;
  const { name, isGroup, keys, bytes, isEstimate } = row.child;
  const label = nameText(name, row.parent);
  return (
    <>
      <span class={isGroup ? "twisty" : "leaf"}>
        <Icon name={isGroup ? "chevron" : "key"} />
      </span>
      <span class="label" title={label}>
        {label}
      </span>
      {isGroup && (
        <span class="count" title="Keys">
          {compactText(keys)}
        </span>
      )}
      <span class="size">
        {isEstimate && "≈"}
        {sizeText(bytes)}
      </span>
    </>
  );
}
