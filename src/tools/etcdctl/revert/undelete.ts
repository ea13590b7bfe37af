/** Turns deleted keys into the changes that bring them back, without touching any other key. */
import type { KeyValue } from "../../../proto/index.js";
import { alignKeys, type Change, type RangeReader } from "../../bulk/index.js";
import { isTerminating, metadataOf } from "../../kubernetes/index.js";

interface UndeleteOptions {
  readonly reader: RangeReader;
  /** Whether a key that exists is expected, and so is not reported. */
  readonly onlyMissing: boolean;
  /** Whether a Kubernetes object that is still terminating is overwritten. */
  readonly cancelsDeletion: boolean;
  readonly onSkip: (key: Uint8Array, why: string) => void;
}

/** Maximum number of concurrent reads. */
const lookupsMax = 32;

/** Returns the change for a deleted key, or why it cannot return. `current` is the key in the cluster. */
function resolve(deleted: KeyValue, current: KeyValue | undefined, options: UndeleteOptions): Change | string {
  const untouched = { before: current, after: current };
  if (current !== undefined && options.onlyMissing) return untouched;
  const { uid = "", isTerminating: wasTerminating } = metadataOf(deleted.value) ?? {};
  if (wasTerminating) return "its deletion began before the oldest revision of the source";
  if (current === undefined) return { before: undefined, after: deleted };
  if (Buffer.compare(current.value, deleted.value) === 0) return untouched;
  if (uid === "" || uid !== metadataOf(current.value)?.uid) return "it exists again, with another value";
  // The object has already returned, or has never left.
  if (!isTerminating(current.value)) return untouched;
  return options.cancelsDeletion
    ? { before: current, after: deleted }
    : "it is still terminating; wait until it is gone, or add --cancel-deletion";
}

/**
 * Yields a change for each of the `deleted` keys. `current` has the selected keys in the cluster without their values,
 * and the revision at which it reads them. Both are in key order.
 */
export async function* undelete(
  deleted: AsyncIterator<KeyValue, void>,
  current: { readonly keys: AsyncIterator<KeyValue, void>; readonly revision: number },
  options: UndeleteOptions,
): AsyncGenerator<Change, void, undefined> {
  const batch: Change[] = [];
  const withValue = async (kv: KeyValue | undefined): Promise<KeyValue | undefined> =>
    kv && !options.onlyMissing ? (await options.reader.get({ key: kv.key, revision: current.revision })).kvs[0] : kv;
  const resolveBatch = async (): Promise<Change[]> => {
    const existing = await Promise.all(batch.map(({ before }) => withValue(before)));
    return batch.splice(0).flatMap(({ after }, i) => {
      const result = resolve(after!, existing[i], options);
      if (typeof result !== "string") return [result];
      options.onSkip(after!.key, result);
      return [];
    });
  };
  for await (const change of alignKeys(current.keys, deleted))
    if (change.after !== undefined && batch.push(change) === lookupsMax) yield* await resolveBatch();
  yield* await resolveBatch();
}
