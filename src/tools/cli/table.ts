/** Draws tables like Go's tablewriter package, with centered titles and right-aligned values. */
import { createRequire } from "node:module";
import type * as StringWidth from "string-width";

let stringWidth: typeof StringWidth | undefined;

/** Returns the width of a string in terminal columns. Most commands print no table, so the package is loaded late. */
function widthOf(text: string): number {
  stringWidth ??= createRequire(import.meta.url)("string-width") as typeof StringWidth;
  return stringWidth.default(text);
}

export function tableText(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  const head = titles.map((title) => title.toUpperCase().replaceAll("_", " "));
  const widths = head.map((title, i) => Math.max(widthOf(title), ...rows.map((row) => widthOf(row[i]!))));
  const rule = ([left, middle, right]: readonly [string, string, string]): string =>
    `${left}${widths.map((width) => "─".repeat(width + 2)).join(middle)}${right}\n`;
  const line = (cells: readonly string[]): string => `│${cells.map((cell) => ` ${cell} `).join("│")}│\n`;
  const centered = head.map((title, i) => {
    const spare = widths[i]! - widthOf(title);
    return " ".repeat(Math.floor(spare / 2)) + title + " ".repeat(Math.ceil(spare / 2));
  });
  const body = rows.map((row) => line(row.map((cell, i) => " ".repeat(widths[i]! - widthOf(cell)) + cell)));
  const between = rows.length === 0 ? "" : rule(["├", "┼", "┤"]);
  return rule(["┌", "┬", "┐"]) + line(centered) + between + body.join("") + rule(["└", "┴", "┘"]);
}

/** Shortens uncolored text to `width` columns by replacing its middle, since hosts and keys differ at either end. */
export function shortened(text: string, width: number): string {
  if (widthOf(text) <= width) return text;
  const fitting = (chars: readonly string[], widthMax: number): string[] => {
    let used = 0;
    const end = chars.findIndex((char) => (used += widthOf(char)) > widthMax);
    return chars.slice(0, end);
  };
  const chars = Array.from(new Intl.Segmenter().segment(text), ({ segment }) => segment);
  const head = fitting(chars, Math.floor((width - 1) / 2));
  const tail = fitting(chars.reverse(), Math.ceil((width - 1) / 2)).reverse();
  return `${head.join("")}…${tail.join("")}`;
}

const columnGap = "  ";
const firstColumnWidthMin = 8;

/** A table without borders. Its first column is left-aligned, and shortened so that lines fit `width`. */
export function columnsText(titles: readonly string[], rows: readonly (readonly string[])[], width: number): string {
  const all = [titles.map((title) => title.toUpperCase()), ...rows];
  const [first = 0, ...widths] = titles.map((_, i) => Math.max(...all.map((row) => widthOf(row[i]!))));
  const available = widths.reduce((left, one) => left - one - columnGap.length, width);
  const firstWidth = Math.min(first, Math.max(firstColumnWidthMin, available));
  const padding = (cell: string, to: number): string => " ".repeat(to - widthOf(cell));
  const line = ([name = "", ...cells]: readonly string[]): string => {
    const shown = shortened(name, firstWidth);
    return [shown + padding(shown, firstWidth), ...cells.map((cell, i) => padding(cell, widths[i]!) + cell)].join(
      columnGap,
    );
  };
  return all.map((row) => `${line(row)}\n`).join("");
}
