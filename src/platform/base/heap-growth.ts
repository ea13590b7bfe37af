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

let limitPercent = automatic;
let threadsStarting = 0;

function setFlag(): void {
  setFlagsFromString(`--heap-growing-percent=${threadsStarting > 0 ? automatic : limitPercent}`);
}

/** Makes every thread collect garbage when its heap has grown by `percent`. */
export function limitHeapGrowth(percent: number): void {
  limitPercent = percent;
  setFlag();
}

/** Runs `start` under V8's default flags. It must start a thread, and settle once that has loaded its code or failed. */
export async function withCodeCache<T>(start: () => Promise<T>): Promise<T> {
  threadsStarting++;
  setFlag();
  try {
    return await start();
  } finally {
    threadsStarting--;
    setFlag();
  }
}
