/**
 * The members' preStop hook. When the StatefulSet shrinks, Kubernetes stops all surplus pods at once, although the
 * quorum that removes them may need their votes. The hook keeps such a pod running until it is no longer a member. It
 * performs the removals itself, because the controller is being replaced at that moment.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { log } from "../cli/index.js";
import { InaccessibleError, type KubernetesApi, type StatefulSet } from "./kubernetes-api.js";
import type { Members } from "./members.js";
import { nextRemoval } from "./plan.js";

/** An API server that is starting may deny a valid request, so one denial does not prove an uninstallation. */
const denialsMax = 3;

/**
 * Resolves when `pod` may stop. The kubelet limits the wait to the pod's grace period. While the API server is
 * unavailable, the pod may be surplus, so it keeps running.
 */
export async function leaveIfSurplus(
  api: Pick<KubernetesApi, "statefulSet">,
  members: Pick<Members, "observe" | "change">,
  pod: string,
  retryMs = 1000,
): Promise<void> {
  let set: StatefulSet | undefined;
  for (let denials = 0; ; await sleep(retryMs)) {
    try {
      set = await api.statefulSet().catch((error: unknown) => {
        if (set === undefined || error instanceof InaccessibleError) throw error;
        // The surplus pods stop even if the shrink has been reverted since, and the controller then adds them again.
        return set;
      });
      if (set.mode !== "normal" || set.wanted.includes(pod)) return;
      const observed = await members.observe(set.wanted);
      if (observed.failure !== undefined) throw new Error(observed.failure);
      if (observed.members?.some((member) => member.pod === pod) !== true) return;
      const step = nextRemoval(observed)!;
      if (step.kind === "wait") throw new Error(step.reason);
      await members.change(step, observed);
    } catch (error) {
      log("warn", "cannot leave the cluster yet", { error: (error as Error).message });
      if (error instanceof InaccessibleError && ++denials === denialsMax) return;
    }
  }
}
