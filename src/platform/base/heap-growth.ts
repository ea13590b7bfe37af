/**
 * Limits how much V8's heaps grow between collections, without slowing down threads that start later.
 *
 * V8 accepts a code cache only under the flags that it was built with, which are the defaults. A thread that starts
 * while the limit is set compiles Node's built-in modules and its own bundle from source, at two to three times the CPU
 * time. The limit is therefore lifted while a thread starts.
 * Thread: main. V8's flags apply to the whole process.
 */
import { setFlagsFromString } from "node:v8";

/** V8's default, with which it chooses the growth itself. */
const automatic = 0;

/**
 * V8's default number of collections by its memory reducer, which mistakes a light load for idleness. The launcher can
 * disable it only for the main thread. Older versions of Node.js lack this flag.
 */
const reducerCollections = Number.parseInt(process.versions.node, 10) >= 24 ? 2 : undefined;

let limitPercent = automatic;
let threadsStarting = 0;

function setFlags(): void {
  const isDefault = threadsStarting > 0 || limitPercent === automatic;
  setFlagsFromString(`--heap-growing-percent=${isDefault ? automatic : limitPercent}`);
  if (reducerCollections === undefined) return;
  setFlagsFromString(`--memory-reducer-gc-count=${isDefault ? reducerCollections : 0}`);
}

/** Makes every thread collect garbage when its heap has grown by `percent`. */
export function limitHeapGrowth(percent: number): void {
  limitPercent = percent;
  setFlags();
}

/** Runs `start` under V8's default flags. It must start a thread, and settle once that has loaded its code or failed. */
export async function withCodeCache<T>(start: () => Promise<T>): Promise<T> {
  threadsStarting++;
  setFlags();
  try {
    return await start();
  } finally {
    threadsStarting--;
    setFlags();
  }
}
