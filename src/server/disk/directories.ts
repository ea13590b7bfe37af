/** Creates directories durably, and gives new files the right owner. */
import { existsSync, mkdirSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { keepOwner, syncPath } from "../../platform/base/index.js";

/** Creates a directory and its missing parents with mode 0700. */
export function makeDirDurably(path: string): void {
  if (existsSync(path)) return;
  const first = mkdirSync(path, { recursive: true, mode: 0o700 }) ?? path;
  for (let made = resolve(path); made.length >= resolve(first).length; made = dirname(made)) syncPath(dirname(made));
}

/** Creates a directory inside an existing one, with the same owner. Leaves it alone if it exists. */
export function makeSubdirectory(path: string): void {
  if (existsSync(path)) return;
  makeDirDurably(path);
  inheritOwner(path);
}

/** Gives a new file the owner of its directory, so that a tool run by root leaves files that the server can open. */
export function inheritOwner(path: string): void {
  keepOwner(dirname(path), path);
}
