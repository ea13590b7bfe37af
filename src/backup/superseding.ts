/**
 * Records in a backup location that a restored cluster has replaced the clusters that wrote to it. The restored cluster
 * may then start its own history there, and a later restore does not fall back to the older ones.
 *
 * Each restored member leaves a mark in each history. A mark is an empty file whose name holds all of its fields, so
 * the service can use one that root has written. It is void once the history has grown, because the old cluster is then
 * still running.
 */
import { Readable } from "node:stream";
import { BackupError } from "./backup-error.js";
import type { BackupStore } from "./backup-store.js";
import { endOf, markName, type History, type RestoreMark } from "./catalog.js";
import { readHistories } from "./read-histories.js";
import { choicesText, chooseHistory, type RestoreTarget } from "./restore.js";

/** Identifies one member's part in a restore. */
export type RestoreIdentity = Pick<RestoreMark, "restore" | "member">;

function validMarksOf(history: History): RestoreMark[] {
  const index = endOf(history)?.index ?? 0;
  return history.marks.filter(({ endIndex }) => endIndex >= index);
}

/** Returns whether a restored cluster has replaced the history's own: any cluster, or the one with the ID `by`. */
export const isSuperseded = (history: History, by?: string): boolean =>
  validMarksOf(history).some(({ cluster }) => by === undefined || cluster === by);

/** Marks all histories in a location as superseded by the cluster `mark.cluster`. */
export async function supersede(store: BackupStore, mark: Omit<RestoreMark, "endIndex">): Promise<void> {
  const histories = await readHistories(store);
  // The members that were restored first may already be backing up.
  const mayHaveStarted = histories.some((history) => isSuperseded(history, mark.cluster));
  for (const history of histories) {
    if (mayHaveStarted && history.head?.cluster === mark.cluster) continue;
    await store.write(markName(history.id, { ...mark, endIndex: endOf(history)?.index ?? 0 }), Readable.from([]));
  }
}

/** Returns the histories as they were before other members took part in the same restore, so that all choose alike. */
export function historiesBefore(histories: readonly History[], { restore, member }: RestoreIdentity): History[] {
  const marks = histories.flatMap((history) => history.marks).filter((mark) => mark.restore === restore);
  const clusters = new Set(marks.map(({ cluster }) => cluster));
  // This member has been restored into these already, so they belong to an earlier restore with the same flags.
  for (const mark of marks) if (mark.member === member) clusters.delete(mark.cluster);
  return histories
    .filter(
      ({ head, marks }) => !clusters.has(head?.cluster ?? "") || marks.some(({ cluster }) => clusters.has(cluster)),
    )
    .map((history) => ({ ...history, marks: history.marks.filter(({ cluster }) => !clusters.has(cluster)) }));
}

/** Returns the history named `target.history`, or else the only one that is not superseded. Throws BackupError. */
export function currentHistory(
  histories: readonly History[],
  target: RestoreTarget & { readonly history?: string | undefined },
): History {
  const current = histories.filter((history) => !isSuperseded(history));
  if (target.history === undefined && current.length > 0) return chooseHistory(current, undefined);
  // A state that is asked for by name cannot be mistaken for the newest.
  if ((target.history ?? target.revision ?? target.timeMs) !== undefined)
    return chooseHistory(histories, target.history);
  throw new BackupError(
    "this backup is superseded: a cluster was restored from it, and has stored nothing here. If that cluster backs up " +
      "to another location, restore from there. To go back to the state before that restore, and lose all writes since, " +
      `name it:${choicesText(histories)}`,
  );
}

/** Returns the end of an error message that offers the superseded histories other than `chosen`; "" if there are none. */
export function supersededText(histories: readonly History[], chosen: History): string {
  const others = histories.filter((history) => history !== chosen && isSuperseded(history));
  return others.length === 0 ? "" : `\nThe location also holds states from before a restore:${choicesText(others)}`;
}
