/** Decides which prefix, if any, is clearly responsible for the recent growth of the database. See docs/containment.md. */
import { isSpecific, sharedLength, withoutCounter } from "./prefixes.js";

/** A record that stands for a fixed number of stored bytes. A large record appears several times. */
export interface Sample {
  readonly key: string;
  readonly revision: number;
}

/** The share of the growth that a prefix must have caused. */
const responsibleShare = 2 / 3;
/** Fewer samples or writes than these could be a coincidence. */
const samplesMin = 16;
const writesMin = 3;
/** So many growing directories are the items of one collection, and not the data of separate clients. */
const collectionSizeMin = 32;

/**
 * Returns the longest prefix of the last sample that has added at least `freeSamples`, the space that is left, while all
 * other keys added at most half as much, and that is still growing. `samples` are in the order of their writes.
 */
export function responsiblePrefix(
  samples: readonly Sample[],
  freeSamples: number,
  countKeys: (prefix: string) => number,
): string | null {
  const needed = Math.max(samplesMin, Math.ceil(freeSamples));
  if (samples.length < needed) return null;
  const recent = samples.slice(-Math.floor(needed / responsibleShare));
  const newest = samples.at(-1)!.key;
  const lengths = recent.map(({ key }) => sharedLength(key, newest)).sort((a, b) => b - a);
  const shared = newest.slice(0, lengths[needed - 1]);
  const growing = recent.filter(({ key }) => key.startsWith(shared));
  const latest = recent.slice(-samplesMin).filter(({ key }) => key.startsWith(shared));
  if (latest.length <= samplesMin / 2 || new Set(growing.map(({ revision }) => revision)).size < writesMin) return null;
  if (isVitalToKubernetes(shared, growing, countKeys)) return null;
  // One key is overwritten again and again.
  if (growing.every(({ key }) => key === shared)) return isSpecific(shared) ? shared : null;
  const series = withoutCounter(shared);
  // A longer prefix is about to qualify, and its neighbors must not be restricted with it. The latest values of a
  // counter always share more digits, which means nothing.
  if (hasDominantBranch(shared, growing) || (series === shared && hasDominantBranch(shared, latest))) return null;
  if (hasBystanders(shared, growing, countKeys)) return null;
  return [series, shared].find(isSpecific) ?? null;
}

/** Returns whether the prefix has Kubernetes' heartbeats, or spans its resource types. Restricting it is an outage. */
function isVitalToKubernetes(
  prefix: string,
  growing: readonly Sample[],
  countKeys: (prefix: string) => number,
): boolean {
  const directory = prefix.slice(0, prefix.lastIndexOf("/") + 1);
  return (
    countKeys(`${directory}namespaces/kube-system`) > 0 ||
    growing.some(({ key }) => /\/(leases\/kube-|masterleases\/)/.test(key))
  );
}

/** Returns whether most of the samples continue `prefix` with the same byte. */
function hasDominantBranch(prefix: string, samples: readonly Sample[]): boolean {
  const branches = samples.map(({ key }) => key.charAt(prefix.length)).sort();
  const median = branches[branches.length >> 1];
  return median !== "" && branches.filter((branch) => branch === median).length >= responsibleShare * branches.length;
}

/** Returns whether the prefix is merely the common parent of a few busy directories. */
function hasBystanders(prefix: string, growing: readonly Sample[], countKeys: (prefix: string) => number): boolean {
  const children = [
    ...new Set(growing.map(({ key }) => key.slice(0, key.indexOf("/", prefix.length) + 1 || Infinity))),
  ];
  const directories = children.filter((child) => child.endsWith("/"));
  const isNumbered = directories.every((directory) => /\d/.test(directory[prefix.length] ?? ""));
  if (isNumbered || directories.length >= collectionSizeMin) return false;
  const keys = countKeys(prefix);
  const quietKeys = children.reduce((left, child) => left - countKeys(child), keys);
  // The directories of an application hold different things. Deeper ones tend to be parts of one, such as namespaces.
  const isDeep = /.\/.*\//s.test(prefix);
  return keys === countKeys("") || quietKeys > (isDeep ? keys / 2 : 0);
}
