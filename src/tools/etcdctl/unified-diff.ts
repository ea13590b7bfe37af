/** The hunks of a unified diff between two texts. */
import { structuredPatch, type StructuredPatchHunk } from "diff";

/** Finding the shortest diff takes quadratic time at worst. After this long, the whole text is shown as replaced. */
const defaultSearchMsMax = 500;

function replacement(from: string, to: string): StructuredPatchHunk {
  const side = (text: string, sign: string): { count: number; lines: string[] } => {
    const lines = text.split("\n");
    const isTerminated = lines.at(-1) === "";
    const signed = (isTerminated ? lines.slice(0, -1) : lines).map((line) => sign + line);
    return { count: signed.length, lines: isTerminated ? signed : [...signed, "\\ No newline at end of file"] };
  };
  const [removed, added] = [side(from, "-"), side(to, "+")];
  const lines = [...removed.lines, ...added.lines];
  return { oldStart: 1, oldLines: removed.count, newStart: 1, newLines: added.count, lines };
}

/** An empty range is identified by the line before it. */
const rangeText = (start: number, count: number): string => `${count === 0 ? start - 1 : start},${count}`;

/** Returns the lines of all hunks, without line ends. */
export function hunkLines(from: string, to: string, searchMsMax = defaultSearchMsMax): string[] {
  const patch = structuredPatch("", "", from, to, "", "", { timeout: searchMsMax });
  return (patch?.hunks ?? [replacement(from, to)]).flatMap(({ oldStart, oldLines, newStart, newLines, lines }) => [
    `@@ -${rangeText(oldStart, oldLines)} +${rangeText(newStart, newLines)} @@`,
    ...lines,
  ]);
}
