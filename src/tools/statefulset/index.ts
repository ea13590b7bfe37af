/**
 * Operates the StatefulSet of the Helm chart (docs/helm.md). Kubernetes knows nothing of quorums: its own rollout stops
 * a pod while another is down, and scaling changes no membership.
 *
 * Thread: main, in etcdctl.
 *
 * Invariants: each step is derived from fresh observations and changes one thing, so the process may end at any time.
 * No volume is deleted, and no member outside the StatefulSet is removed. The members serve clients without it.
 */
export { runController } from "./controller.js";
export { KubernetesApi } from "./kubernetes-api.js";
export { leaveIfSurplus } from "./leave.js";
export { Members } from "./members.js";
