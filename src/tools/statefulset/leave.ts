/**
 * The members' preStop hook. When the StatefulSet shrinks, Kubernetes stops all surplus pods at once, although the
 * quorum that removes them may need their votes. The hook keeps such a pod running until it is no longer a member. It
 * performs the removals itself, because the controller is being replaced at that moment.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { log } from "../cli/index.js";
import type { KubernetesApi, StatefulSet } from "./kubernetes-api.js";
import type { Members } from "./members.js";
import { nextRemoval } from "./plan.js";

const retryMs = 1000;
/** Attempts to read the StatefulSet before the pod stops anyway, as it must after the release has been uninstalled. */
const attemptsMax = 3;

/** Resolves when `pod` may stop. The kubelet limits the wait to the pod's grace period. */
export async function leaveIfSurplus(api: KubernetesApi, members: Members, pod: string): Promise<void> {
  let set: StatefulSet | undefined;
  for (let attempt = 1; ; attempt++, await sleep(retryMs)) {
    try {
      set = await api.statefulSet();
      if (set.mode !== "normal" || set.wanted.includes(pod)) return;
      const observed = await members.observe(set.wanted);
      if (observed.failure !== undefined) throw new Error(observed.failure);
      if (observed.members?.some((member) => member.pod === pod) !== true) return;
      const step = nextRemoval(observed)!;
      if (step.kind === "wait") throw new Error(step.reason);
      await members.change(step, observed);
    } catch (error) {
      log("warn", "cannot leave the cluster yet", { error: (error as Error).message });
      if (set === undefined && attempt === attemptsMax) return;
    }
  }
}
