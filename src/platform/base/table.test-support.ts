/**
 * Checks the behavior tables, which are the `*.table.txt` files next to the code. Unit tests run them on our code, and
 * test/conformance/tables.test.ts runs them on etcd.
 *
 *   # A comment.
 *   input → result
 *     another line of the result
 *     etcd → etcd's result, if it differs
 *   * input → a result that has not been observed on etcd
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "./index.js";

type Run = (input: string) => string | Promise<string>;

/** Checks the rows of `src/NAME.table.txt` in order, `concurrency` at a time. */
export async function checkTable(name: string, run: Run, { isEtcd = false, concurrency = 1 } = {}): Promise<void> {
  const text = readFileSync(join(packageRoot(), "src", `${name}.table.txt`), "utf8");
  const rows = [...text.matchAll(/^(?![# ])(\* )?(.+?) +→ (.*(?:\n {2}.*)*)/gm)].filter((row) => !(isEtcd && row[1]));
  assert.notEqual(rows.length, 0);
  const differences: string[] = [];
  const check = async ([, , input = "", results = ""]: RegExpMatchArray): Promise<void> => {
    const [ours, etcd = ours] = results.replaceAll("\n  ", "\n").split("\netcd → ");
    const expected = isEtcd ? etcd : ours;
    const actual = await run(input);
    if (actual !== expected) differences.push(`${input}\nexpected: ${expected}\nactual:   ${actual}`);
  };
  while (rows.length > 0) await Promise.all(rows.splice(0, concurrency).map(check));
  assert.ok(differences.length === 0, differences.join("\n\n"));
}

/** Splits an input into its columns, and those into words. */
export function columnsOf(input: string): string[][] {
  return input.split("|").map((column) => column.match(/\S+/g) ?? []);
}

/** Formats bytes as one word, with percent-encoding. */
export function wordOf(bytes: Uint8Array): string {
  const text = Buffer.from(bytes).toString("latin1");
  return text.replace(/[^!-~]|%/g, (byte) => `%${Buffer.from(byte, "latin1").toString("hex").toUpperCase()}`) || "''";
}

/** The inverse of `wordOf`. */
export function bytesOfWord(word = "''"): Buffer {
  const text = word.replace(/%(..)/g, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)));
  return Buffer.from(word === "''" ? "" : text, "latin1");
}
