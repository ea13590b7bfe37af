/** Finds the prefix that is responsible for the growth of the database. See docs/internals/storage-internals.md. */
import type { ResponsiblePrefix } from "../messages/control.js";
import { isSpecific, sharedLength, withoutCounter } from "./prefixes.js";

/** The share of the newest data that a prefix must hold. */
const responsibleShare = 2 / 3;

/**
 * Returns the longest prefix that two thirds of `keys` share, or null if there is none. Each of `keys` stands for the
 * same amount of data. `countKeys` returns the number of current keys under a prefix.
 */
export function responsiblePrefix(
  keys: readonly string[],
  countKeys: (prefix: string) => number,
): ResponsiblePrefix | null {
  // A prefix of more than half of the keys is a prefix of their median.
  const median = keys.toSorted()[keys.length >> 1] ?? "";
  const lengths = keys.map((key) => sharedLength(key, median)).sort((a, b) => b - a);
  const shared = median.slice(0, lengths[Math.ceil(responsibleShare * keys.length) - 1]);
  const growing = keys.filter((key) => key.startsWith(shared));
  const isOneKey = growing.every((key) => key === shared);
  const prefix = [isOneKey ? shared : withoutCounter(shared), shared].find(isSpecific);
  if (prefix === undefined) return null;
  return { prefix, isSeparable: countKeys(prefix) < countKeys("") && !isVitalToKubernetes(prefix, growing, countKeys) };
}

/** Returns whether the prefix has Kubernetes' heartbeats, or spans its resource types. Restricting it is an outage. */
function isVitalToKubernetes(
  prefix: string,
  growing: readonly string[],
  countKeys: (prefix: string) => number,
): boolean {
  const directory = prefix.slice(0, prefix.lastIndexOf("/") + 1);
  return (
    countKeys(`${directory}namespaces/kube-system`) > 0 ||
    growing.some((key) => /\/(leases\/kube-|masterleases\/)/.test(key))
  );
}
