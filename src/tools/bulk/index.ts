/**
 * Reads, compares and writes more keys than fit in memory or in one request. etcdctl's export, diff, import and revert,
 * and the console, build on it.
 *
 * Thread: the main thread of a tool.
 *
 * Invariants: a plan is complete before its first write, so a source that fails changes nothing. Each of its writes
 * applies only if the key is still as the plan saw it.
 *
 *   const plan = new Plan({ reader, listener, onlyMissing: false, includesLeased: false });
 *   const { hazards } = await planRevert(plan, alignKeys(currentKeys, targetKeys));
 *   if (hazards.length === 0) await plan.apply(writer);
 */
export { alignKeys, type Change } from "./align-keys.js";
export { BatchWriter, type SkipReason } from "./batch-writer.js";
export { finalState, sortedByKey, type KeyEvent } from "./final-state.js";
export { Plan, type Counts, type PlanListener } from "./plan.js";
export { planRevert, type Hazard } from "./plan-revert.js";
export { RangeReader } from "./range-reader.js";
export { detached, Spool } from "./spool.js";
