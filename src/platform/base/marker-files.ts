/** Small files that record a state across restarts. Each change is durable when its function returns. */
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { syncPath } from "./files.js";

/**
 * Writes the file in place, so that it exists even if a full disk has no room for the text. A crash can leave it empty,
 * or filled with zeros.
 */
export function writeDurably(path: string, text: string): void {
  writeFileSync(path, text, { mode: 0o600, flush: true });
  syncPath(dirname(path));
}

/** Returns the text of a file that `writeDurably` wrote, or "" if it is missing or a crash has lost its content. */
export function readWritten(path: string): string {
  const text = existsSync(path) ? readFileSync(path, "utf8") : "";
  return text.includes("\0") ? "" : text;
}

/** Removes the file if it exists. */
export function removeDurably(path: string): void {
  if (!existsSync(path)) return;
  rmSync(path);
  syncPath(dirname(path));
}
