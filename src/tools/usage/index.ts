/**
 * Key counts and sizes by prefix, for `etcdctl du`, `doctor` and the console. An etcd-ts member computes them from its
 * key index. With etcd, which lacks that RPC, a bounded scan reads the keys, and the result says what is estimated or
 * missing.
 *
 * Thread: the caller's.
 *
 * Invariants: nothing is written. The parts of a result may be from different revisions.
 *
 *   const usage = new UsageReader(client);
 *   const page = await usage.children({ prefix, limit: 100, deadline });       // in key order, with single keys
 *   const more = await usage.children({ prefix, limit: 100, deadline, start: page.next });
 *   const summary = await usage.summary({ prefix, history: true, deadline });  // groups, largest first
 *   for (const caveat of caveatsOf(summary)) console.warn(caveat);
 */
export {
  caveatsOf,
  largestOf,
  remainderText,
  sumOf,
  UsageReader,
  weightOf,
  type UsageSummary,
} from "./usage-reader.js";
export type { Usage } from "./source.js";
