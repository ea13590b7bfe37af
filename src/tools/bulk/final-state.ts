/** Groups a sequence of puts and deletes by key, with an external merge sort, and finds the state that it leaves. */
import type { KeyValue } from "../../proto/index.js";
import { defaultMemoryBytesMax, memoryBytesOf, Spool } from "./spool.js";

export interface KeyEvent extends KeyValue {
  readonly isDelete?: boolean;
}

type Run = Iterable<KeyEvent>;

/** One block of each run is in memory during the merge. */
const runBlockBytes = 256 << 10;

const byKey = (a: KeyEvent, b: KeyEvent): number => Buffer.compare(a.key, b.key);

/** Merges sorted runs. Events of the same key keep their order. */
function* merged(runs: readonly Run[]): Generator<KeyEvent, undefined, undefined> {
  if (runs.length === 1) return void (yield* runs[0]!);
  const middle = runs.length >> 1;
  const [earlier, later] = [merged(runs.slice(0, middle)), merged(runs.slice(middle))];
  let next = later.next().value;
  for (const event of earlier) {
    for (; next !== undefined && byKey(next, event) < 0; next = later.next().value) yield next;
    yield event;
  }
  for (; next !== undefined; next = later.next().value) yield next;
}

/** Reads all events, and then yields them in key order. Events of the same key keep their order. */
export async function* sortedByKey(
  events: AsyncIterable<KeyEvent> | Iterable<KeyEvent>,
  memoryBytesMax = defaultMemoryBytesMax,
): AsyncGenerator<KeyEvent, void, undefined> {
  const runs: Spool<KeyEvent>[] = [];
  const pending: KeyEvent[] = [];
  let pendingBytes = 0;
  try {
    for await (const event of events) {
      pending.push(event);
      pendingBytes += memoryBytesOf(event);
      if (pendingBytes <= memoryBytesMax) continue;
      const run = new Spool<KeyEvent>(runBlockBytes);
      runs.push(run);
      for (const each of pending.splice(0).sort(byKey)) run.add(each);
      run.spill();
      pendingBytes = 0;
    }
    yield* merged([...runs, pending.sort(byKey)]);
  } finally {
    for (const run of runs) run.close();
  }
}

/** Reads all events, oldest first, and then yields the remaining keys in order. */
export async function* finalState(
  events: AsyncIterable<KeyEvent> | Iterable<KeyEvent>,
  memoryBytesMax = defaultMemoryBytesMax,
): AsyncGenerator<KeyValue, void, undefined> {
  let last: KeyEvent | undefined;
  for await (const event of sortedByKey(events, memoryBytesMax)) {
    if (last !== undefined && byKey(last, event) !== 0) yield last;
    last = event.isDelete === true ? undefined : event;
  }
  if (last !== undefined) yield last;
}
