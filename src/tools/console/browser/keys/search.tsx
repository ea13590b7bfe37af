/** The results of a key search. It scans in steps, and pauses at a limit until the user continues it. */
import { useEffect, useState } from "preact/hooks";
import type { SearchCursor } from "../../protocol.js";
import { call, callErrorOf, type CallError } from "../api.js";
import { counted, keyText } from "../format.js";
import { linkTo } from "../route.js";
import { Icon } from "../ui/icon.js";
import { ErrorNotice } from "../ui/parts.js";

const typingPauseMs = 200;
/** A search pauses after this many further matches or scanned keys. */
const step = { matches: 200, scanned: 250_000 };
const matchesMax = 2000;

interface Progress {
  readonly keys: readonly string[];
  readonly scanned: number;
  /** Undefined before the first page, and null after the last. */
  readonly next: SearchCursor | null | undefined;
  readonly isRestricted: boolean;
}

function moveFocus(event: KeyboardEvent): void {
  const { target, key } = event;
  if (!(target instanceof Element) || (key !== "ArrowDown" && key !== "ArrowUp")) return;
  event.preventDefault();
  const sibling =
    key === "ArrowDown"
      ? target.nextElementSibling
      : (target.previousElementSibling ?? document.getElementById("search"));
  if (sibling instanceof HTMLElement) sibling.focus();
}

export function SearchResults({ text, selected }: { text: string; selected: string | undefined }) {
  const [progress, setProgress] = useState<Progress>({ keys: [], scanned: 0, next: undefined, isRestricted: false });
  const [limit, setLimit] = useState(step);
  const [error, setError] = useState<CallError>();
  const { keys, scanned, next, isRestricted } = progress;
  const isRunning = error === undefined && next !== null && keys.length < limit.matches && scanned < limit.scanned;
  useEffect(() => {
    if (!isRunning) return;
    const controller = new AbortController();
    const load = (): void => {
      call("search", { text, cursor: next }, controller.signal).then(
        (page) => setProgress({ ...page, keys: [...keys, ...page.keys], scanned: scanned + page.scanned }),
        (failure: unknown) => controller.signal.aborted || setError(callErrorOf(failure)),
      );
    };
    const timer = setTimeout(load, next === undefined ? typingPauseMs : 0);
    return () => {
      clearTimeout(timer);
      controller.abort();
    };
  }, [progress, isRunning]);
  const resume = (): void => {
    setError(undefined);
    setLimit({ matches: keys.length + step.matches, scanned: scanned + step.scanned });
  };
  return (
    <>
      <div class="results" onKeyDown={moveFocus}>
        <a href={linkTo("keys", { prefix: text })}>
          <Icon name="group" />
          <span>Open the prefix {keyText(text)}</span>
        </a>
        {keys.map((key) => (
          <a href={linkTo("keys", { key })} aria-current={key === selected ? "true" : undefined}>
            <Icon name="key" />
            <Match name={keyText(key)} text={text} />
          </a>
        ))}
      </div>
      <ErrorNotice error={error} />
      <div class="row spread search-status" role="status">
        <span>
          {isRunning ? "Searching…" : `${counted(keys.length, "key")} found${next === null ? "" : " so far"}.`}
          {next?.phase === "substring" && scanned > 0 && ` ${counted(scanned, "key")} scanned.`}
          {isRestricted && " This user may not search all keys; type a prefix that it may read."}
        </span>
        {!isRunning && next !== null && keys.length < matchesMax && (
          <button type="button" onClick={resume}>
            Continue
          </button>
        )}
      </div>
    </>
  );
}

function Match({ name, text }: { name: string; text: string }) {
  const at = name.toLowerCase().indexOf(text.toLowerCase());
  if (at === -1) return <span>{name}</span>;
  return (
    <span>
      {name.slice(0, at)}
      <mark>{name.slice(at, at + text.length)}</mark>
      {name.slice(at + text.length)}
    </span>
  );
}
