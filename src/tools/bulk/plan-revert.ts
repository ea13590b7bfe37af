/** Plans a revert, and finds the signs that it is not what the user means. etcdctl and the console share these rules. */
import { printable, textOf } from "../cli/index.js";
import { isTerminating } from "../kubernetes/index.js";
import type { Change } from "./align-keys.js";
import { ownersFirst } from "./owners-first.js";
import type { Plan } from "./plan.js";

/** An effect of a revert that the user must confirm. */
export interface Hazard {
  readonly kind: "delete-all" | "terminating";
  /** Continues the sentence "This revert…". */
  readonly text: string;
}

interface Review {
  /** Whether the source has no selected key, and the revert would do nothing. */
  readonly matchesNothing: boolean;
  readonly hazards: readonly Hazard[];
}

/** Adds all changes to the plan. Throws what `changes` throws, or the signal's reason. */
export async function planRevert(plan: Plan, changes: AsyncIterable<Change>, signal?: AbortSignal): Promise<Review> {
  let [hasSourceKey, keepsKey] = [false, false];
  let terminatingKey: string | undefined;
  for await (const change of ownersFirst(changes)) {
    signal?.throwIfAborted();
    const isWritten = await plan.add(change);
    const { after } = change;
    if (after === undefined) continue;
    hasSourceKey = true;
    // A lock or registration that survives does not make the loss of all other keys less severe.
    keepsKey ||= isWritten || after.lease === 0n;
    // Namespaces come last, so one of them is named if there is any.
    if (isWritten && isTerminating(after.value)) terminatingKey = printable(textOf(after.key));
  }
  const { deleted, skipped } = plan.counts;
  const hazards: Hazard[] = [];
  if (deleted > 0 && !keepsKey)
    hazards.push({ kind: "delete-all", text: "deletes all selected keys, because none of them existed then" });
  if (terminatingKey !== undefined) {
    const text = `restores objects that Kubernetes was already deleting and will delete again, such as ${terminatingKey}`;
    hazards.push({ kind: "terminating", text });
  }
  return { matchesNothing: !hasSourceKey && deleted + skipped === 0, hazards };
}
