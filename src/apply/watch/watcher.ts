/** Watcher handles, watch IDs and watcher lists: the types that the watch tables share. */

export type Watcher = number;

/** In place of a watcher, a touch or a group: none. */
export const none = -1;

/** A watch ID: a number where that holds it exactly. */
export type WatchId = number | bigint;

export function watchIdOf(id: bigint): WatchId {
  const number = Number(id);
  return Number.isSafeInteger(number) ? number : id;
}

export function emptyList(): WatcherList {
  return { first: none, last: none };
}

/** Watchers in order, linked through the table. */
export interface WatcherList {
  first: Watcher;
  last: Watcher;
}
