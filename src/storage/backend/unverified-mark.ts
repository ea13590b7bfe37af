/**
 * Decides whether a start must verify all records before it serves.
 *
 * A large database is opened without reading its records, and they are verified while the member runs. The empty file
 * `db.unverified` exists until that has finished or the member has shut down, and after a failure. A start that finds
 * it verifies everything first. Whatever way corruption stops a member, a later start thus detects it, and can repair it.
 */
import { existsSync, rmSync, statSync } from "node:fs";
import { writeDurably } from "../../platform/base/index.js";

/** Size from which reading the whole database noticeably delays a start. */
export const largeDatabaseBytes = 256 << 20;

const markPath = (dbPath: string): string => `${dbPath}.unverified`;

/** Returns whether the records of the database, which may not exist, can be verified after it has been opened. */
export function canDeferVerification(dbPath: string): boolean {
  const bytes = statSync(dbPath, { throwIfNoEntry: false })?.size ?? 0;
  return bytes >= largeDatabaseBytes && !isMarkedUnverified(dbPath);
}

export function isMarkedUnverified(dbPath: string): boolean {
  return existsSync(markPath(dbPath));
}

/** Makes the next start verify all records. Returns false if the mark cannot be created, as on a full disk. */
export function markUnverified(dbPath: string): boolean {
  try {
    writeDurably(markPath(dbPath), "");
    return true;
  } catch {
    return false;
  }
}

/** Called when a member must exit for a reason that may be corruption. */
export function distrustDatabase(dbPath: string): void {
  if (canDeferVerification(dbPath)) markUnverified(dbPath);
}

/** Does not wait for the disk, because the member is serving. If the mark returns, one start takes longer. */
export function clearUnverifiedMark(dbPath: string): void {
  rmSync(markPath(dbPath), { force: true });
}
