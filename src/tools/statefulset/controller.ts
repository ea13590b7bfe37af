/** The loop of the chart's controller. Its pod is ready while nothing remains to be done, so deployment tools wait for it. */
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { log } from "../cli/index.js";
import type { KubernetesApi } from "./kubernetes-api.js";
import type { Members } from "./members.js";
import { nextHistory, nextStep } from "./plan.js";

const readinessPort = 2382;
const busyPollMs = 1000;
const idlePollMs = 5000;

/** Runs until the process ends. `checksum` identifies the values with which this controller was deployed. */
export async function runController(api: KubernetesApi, members: Members, checksum: string): Promise<never> {
  let pending: string | null = "starting";
  createServer((_, response) => response.writeHead(pending === null ? 200 : 503).end(pending ?? "ok")).listen(
    readinessPort,
  );
  for (;;) {
    const reason = await reconcile(api, members, checksum).catch((error: Error) => error.message);
    if (reason !== pending) {
      if (reason === null) log("info", "all members are ready and up to date", {});
      else log("info", "waiting", { reason });
    }
    pending = reason;
    await sleep(reason === null ? idlePollMs : busyPollMs);
  }
}

/** Takes at most one step. Returns what the controller waits for, or null if nothing. */
async function reconcile(api: KubernetesApi, members: Members, checksum: string): Promise<string | null> {
  const set = await api.statefulSet();
  // During an upgrade, this leaves the work to the new controller. An image that cannot run thus restarts no member.
  if (set.checksum !== checksum) return "the StatefulSet has other values than this controller";
  if (set.mode === "paused") return "the StatefulSet is being deleted, or its replicas differ from the value `members`";
  if (set.revision === undefined) return "Kubernetes has not processed the StatefulSet yet";
  const observed = await members.observe(set.wanted);
  const [pods, recorded, current] = await Promise.all([api.pods(set), api.history(), api.statefulSet()]);
  // Probing a member that is down takes seconds, in which the upgrade may have been rolled back.
  if (JSON.stringify(current) !== JSON.stringify(set)) return "the StatefulSet is changing";

  const history = nextHistory(set.mode === "recovery" ? "" : recorded, observed.ready);
  if (history !== recorded && history !== "") {
    await api.recordHistory(history);
    log("info", "recorded the cluster's history", { history });
  }

  const step = nextStep(set.mode === "recovery" ? { ...observed, members: null } : observed, pods, set.isAvailable);
  if (step === null) return observed.failure ?? null;
  switch (step.kind) {
    case "wait":
      return observed.failure === undefined ? step.reason : `${step.reason}; ${observed.failure}`;
    case "evict":
    case "delete":
      await api[step.kind](step.pod);
      return `restarting ${step.pod.name}`;
    case "add":
    case "remove":
    case "transfer":
      await members.change(step, observed);
      return "resizing the cluster";
  }
}
