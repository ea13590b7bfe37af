/**
 * Finds the Kubernetes namespaces whose deletion is still in the history. A namespace can matter however few keys it
 * has, so the Namespace objects are compared by name.
 */
import { latin1Of, prefixEnd } from "../../platform/base/index.js";
import type { KeyValue, RangeRequestInit, RangeResponse } from "../../proto/index.js";
import { isNamespaceName, isTerminating, namespacePath } from "../kubernetes/index.js";

export const namespacesPrefix = `/registry/${namespacePath("")}`;
/** Maximum number of keys in all listings of old revisions together. */
const listedKeysMax = 50_000;
/** Maximum number of recently changed Namespace objects that are read. */
const changedMax = 1000;

/** `range` returns null for a compacted revision. `oldRevisions` are those to compare with `revision`, oldest first. */
export async function findDeletedNamespaces(
  range: (request: RangeRequestInit) => Promise<RangeResponse | null>,
  revision: number,
  oldRevisions: readonly number[],
): Promise<string[]> {
  const key = Buffer.from(namespacesPrefix);
  const list = async (more: RangeRequestInit): Promise<readonly KeyValue[]> =>
    (await range({ key, rangeEnd: prefixEnd(key), ...more }))?.kvs ?? [];
  const nameOf = (record: KeyValue): string => latin1Of(record.key.subarray(key.length));
  const present = new Set((await list({ revision, keysOnly: true })).map(nameOf));
  // Kubernetes always has some namespaces.
  if (present.size === 0 || oldRevisions.length === 0) return [];
  const stride = Math.ceil((oldRevisions.length * present.size) / listedKeysMax);
  const compared = oldRevisions.filter((_, i) => i % stride === 0);
  const [changed, ...old] = await Promise.all([
    list({ revision, minModRevision: oldRevisions[0]! + 1, limit: changedMax }),
    ...compared.map((each) => list({ revision: each, keysOnly: true })),
  ]);
  const terminating = changed.filter(({ value }) => isTerminating(value)).map(nameOf);
  const gone = old.toReversed().flatMap((records) => records.map(nameOf).filter((name) => !present.has(name)));
  return [...new Set([...terminating, ...gone])].filter(isNamespaceName);
}
