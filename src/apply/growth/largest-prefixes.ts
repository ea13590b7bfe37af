/** Exports the sizes of the largest prefixes. The key index has the sums, so the cost does not depend on the number of keys. */
import { latin1Of, quoteBytes } from "../../platform/base/index.js";
import type { Registry } from "../../platform/metrics/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import { bytesOfLatin1 } from "./prefixes.js";

const prefixesMax = 20;
/** Number of evenly spaced keys that are looked up. Any prefix with 2% of the live bytes contains one of them. */
const probes = 50;
const depthMax = 3;
const prefixBytesMax = 128;

/** Returns the first directories of a key or, if it has none, its first word. */
function prefixesOf(key: string): string[] {
  const directories = Array.from(key.matchAll(/(?<=.)\//gs), ({ index }) => key.slice(0, index + 1));
  return directories.length > 0 ? directories.slice(0, depthMax) : [/^.[a-z]*[-_.:]?/is.exec(key)![0]];
}

export function addLargestPrefixes(registry: Registry, store: MvccStore): void {
  const sizes = registry.gaugeVector("etcd_largest_prefix_bytes");
  registry.onCollect(() => {
    sizes.clear();
    if (store.liveBytes === 0) return;
    const keys = Array.from({ length: probes }, (_, i) => store.keyAtLiveByte((i * store.liveBytes) / probes));
    const candidates = new Set(keys.flatMap((key) => prefixesOf(latin1Of(key.subarray(0, prefixBytesMax)))));
    const sized = Array.from(candidates, bytesOfLatin1).map((prefix) => ({ prefix, ...store.usageOf(prefix) }));
    for (const { prefix, bytes } of sized.sort((a, b) => b.bytes - a.bytes).slice(0, prefixesMax))
      sizes.with({ prefix: quoteBytes(prefix).slice(1, -1) }).set(bytes);
  });
}
