/** Compares the output of a command with the output that a page in docs/ shows for it. */
import assert from "node:assert/strict";
import { blocksOf } from "../cluster/operator.js";

/** A section of a page. test/tidy/output-blocks.ts finds the checked sections by these literals. */
export type Section = readonly [page: string, heading: string];

/**
 * Returns the lines of output without what differs between runs: times, IDs, addresses, sizes, durations, other
 * numbers, the test's directory, and padding. Lines that are then equal, such as one per member, count once.
 */
function shapeOf(output: string): string {
  const lines = output
    .replaceAll(/[\w./-]*\/var\/lib\//g, "/var/lib/")
    .replaceAll(/\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-][\d:]+)/g, "0")
    .replaceAll(/\b[\da-f]{6,}\b/g, "0")
    .replaceAll(/\d+(\.\d+)*( ?([kMG]?B|[mµ]?s)\b)?/g, "0")
    .replaceAll(/[ \t─]/g, "")
    .trim()
    .split("\n");
  return lines.filter((line, i) => line !== lines[i - 1]).join("\n");
}

/** Asserts that two outputs have the same shape. In `shown`, "…" stands for any text that the page leaves out. */
export function assertSameShape(printed: string, shown: string): void {
  const parts = shapeOf(shown)
    .split(/\n?…\n?/)
    .map((part) => part.replaceAll(/[$()*+.?[\\\]^{|}]/g, "\\$&"));
  const isSame = new RegExp(`^${parts.join("[^]*")}$`).test(shapeOf(printed));
  assert.ok(isSame, `The page shows:\n${shown}\nThe command printed:\n${printed}`);
}

/** Asserts that `printed` has the shape of the section's `text` block with the given index. */
export async function assertShownOutput([page, heading]: Section, printed: string, index = 0): Promise<void> {
  const shown = (await blocksOf(page, "text", heading))[index];
  assert.ok(shown !== undefined, `${page} shows no output under "${heading}"`);
  assertSameShape(printed, shown);
}
