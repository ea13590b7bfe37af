/** Shows values and differences, with line numbers and highlighting. Everything becomes text nodes, never markup. */
import type { ComponentChildren } from "preact";
import type { Diff, View } from "../../protocol.js";
import { keyText } from "../format.js";
import { Notice } from "./parts.js";

/** Longer lines are not highlighted. */
const highlightedLengthMax = 1000;

/** Matches the indentation, name, colon and value of a line that the server has printed. */
const linePatterns = {
  json: /^(\s*)(?:("(?:[^"\\]|\\.)*")(: ))?(.*)$/s,
  yaml: /^(\s*(?:- )*)(?:("[^"]*"|[^\s"]+)(:(?: |$)))?(.*)$/s,
};

function highlight(line: string, view: View): ComponentChildren {
  if (view === "hex")
    return [
      <span class="muted">{line.slice(0, 10)}</span>,
      line.slice(10, 59),
      <span class="string">{line.slice(59)}</span>,
    ];
  if (view === "text" || line.length > highlightedLengthMax) return line;
  const [, indent, name, colon, value = ""] = linePatterns[view].exec(line)!;
  const kind = /^(?:-?\d[\d.eE+-]*|true|false|null),?$/.test(value)
    ? "literal"
    : /^[[\]{}|]/.test(value)
      ? ""
      : "string";
  return [indent, <span class="name">{name}</span>, colon, <span class={kind}>{value}</span>];
}

/** Escapes what would be invisible, except tabs and the CR of a line break. */
const visible = (line: string): string => line.replace(/\r$/, "").split("\t").map(keyText).join("\t");

/** Like `visible`, but also marks tabs, a CR, trailing spaces and unusual spaces, in which two lines may differ. */
function withWhitespace(line: string): string {
  const marked = line.replace(/ +(?=\r?$)/, (spaces) => "·".repeat(spaces.length)).replace(/\r$/, "␍");
  const escaped = marked.replace(/(?! )\p{Zs}/gu, (space) => `\\u{${space.codePointAt(0)!.toString(16)}}`);
  return visible(escaped).replaceAll("\t", "→\t");
}

export function Code({ content, view, firstLine }: { content: string; view: View; firstLine: number }) {
  return (
    <pre
      class={`code ${view}`}
      role="group"
      aria-label="Value"
      tabIndex={0}
      style={{ counterReset: `line ${firstLine - 1}` }}
    >
      {content
        .replace(/\n$/, "")
        .split("\n")
        .map((line) => (
          <span class="line">{line === "" ? "\n" : highlight(visible(line), view)}</span>
        ))}
    </pre>
  );
}

const lineKinds: Readonly<Partial<Record<string, string>>> = { "+": "added", "-": "removed", "@": "hunk" };

export function DiffView({ diff: { lines, note } }: { diff: Diff }) {
  return (
    <>
      {note !== null && <Notice tone="plain">{note}</Notice>}
      {lines.length > 0 && (
        <pre class="code diff" role="group" aria-label="Difference" tabIndex={0}>
          {lines.map((line) => (
            <span class={`line ${lineKinds[line[0]!] ?? ""}`}>
              {line[0]} {(/^[+-]/.test(line) ? withWhitespace : visible)(line.slice(1))}
            </span>
          ))}
        </pre>
      )}
    </>
  );
}
