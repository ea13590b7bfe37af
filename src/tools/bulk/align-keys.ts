/** Pairs up the keys of two states. */
import type { KeyValue } from "../../proto/index.js";

/** One key in two states. It exists in at least one of them. */
export interface Change {
  readonly before: KeyValue | undefined;
  readonly after: KeyValue | undefined;
}

type Keys = AsyncIterator<KeyValue, void>;

const nextOf = async (keys: Keys): Promise<KeyValue | undefined> => (await keys.next()).value ?? undefined;

/** Merges two ordered key lists, and yields each key once. */
export async function* alignKeys(first: Keys, second: Keys): AsyncGenerator<Change, void, undefined> {
  // The second list may take long to start, and the first one's revision may not stay readable for that long.
  let after = await nextOf(second);
  let before = await nextOf(first);
  while (before !== undefined || after !== undefined) {
    const order = before === undefined ? 1 : after === undefined ? -1 : Buffer.compare(before.key, after.key);
    yield { before: order <= 0 ? before : undefined, after: order >= 0 ? after : undefined };
    if (order <= 0) before = await nextOf(first);
    if (order >= 0) after = await nextOf(second);
  }
}
