/** Watcher handles, watch IDs and watcher lists: the types that the watch tables share. */

export type Watcher = number;

/** Sentinel for an absent watcher handle, event batch slot or `RangeIndex` number. */
export const none = -1;

/** A watch ID. It is a number whenever a number can represent it exactly. */
export type WatchId = number | bigint;

export function watchIdOf(id: bigint): WatchId {
  const number = Number(id);
  return Number.isSafeInteger(number) ? number : id;
}

export function emptyList(): WatcherList {
  return { first: none, last: none };
}

/** A doubly linked list of watchers, whose links are stored in the watcher table. */
export interface WatcherList {
  first: Watcher;
  last: Watcher;
}
