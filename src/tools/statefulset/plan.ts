/** Decides the next step of a resize or a rollout. These are pure functions of what has been observed. */

export interface Pod {
  readonly name: string;
  readonly uid: string;
  /** Whether the pod was created from an earlier template. */
  readonly isOutdated: boolean;
  readonly isRunning: boolean;
  /** Whether the running container has passed its startup probe. */
  readonly hasStarted: boolean;
}

/** What a member reports that is ready, which means that it votes and reaches a quorum. */
export interface Report {
  readonly isLeader: boolean;
  /** Number of voters and learners in its cluster. */
  readonly memberCount: number;
  /** The identity of its history (docs/corruption.md). Empty if it has none. */
  readonly history: readonly string[];
}

export interface Member {
  readonly id: bigint;
  /** Null for a member outside the StatefulSet. */
  readonly pod: string | null;
  readonly isLearner: boolean;
}

export interface Observation {
  /** Names of the pods that should be members. */
  readonly wanted: readonly string[];
  /** The pods that are ready, by name. */
  readonly ready: ReadonlyMap<string, Report>;
  /** Null if the member list was not needed, or could not be read. */
  readonly members: readonly Member[] | null;
}

export type MemberChange =
  | { readonly kind: "add"; readonly pod: string }
  /** `id` is the member to remove, or the one to which `pod` transfers its leadership. */
  | { readonly kind: "remove" | "transfer"; readonly pod: string; readonly id: bigint };

interface Wait {
  readonly kind: "wait";
  readonly reason: string;
}

type Step = MemberChange | Wait | { readonly kind: "evict" | "delete"; readonly pod: Pod };

const wait = (reason: string): Wait => ({ kind: "wait", reason });
const waitForPods = (names: readonly string[]): Wait => wait(`not ready: ${names.join(", ")}`);
const isQuorum = (count: number, voters: number): boolean => count > voters / 2;

/** Returns the next step, or null if all pods are up to date, ready and members. */
export function nextStep(observed: Observation, pods: readonly Pod[], isAvailable: boolean): Step | null {
  const steps = [nextRemoval(observed), nextRepair(observed, pods), nextAddition(observed, pods)].filter(
    (step) => step !== null,
  );
  return steps.find(({ kind }) => kind !== "wait") ?? steps[0] ?? nextRestart(observed, pods, isAvailable);
}

/**
 * Removes a surplus voter only if both the next and the final configuration have a quorum of ready members. Voters that
 * are down go first.
 */
export function nextRemoval({ wanted, ready, members }: Observation): MemberChange | Wait | null {
  if (members === null) return null;
  const surplus = members
    .flatMap(({ pod, ...rest }) => (pod === null || wanted.includes(pod) ? [] : [{ pod, ...rest }]))
    .toSorted((a, b) => b.pod.localeCompare(a.pod));
  const next = surplus.find(({ isLearner }) => isLearner) ?? surplus.find(({ pod }) => !ready.has(pod)) ?? surplus[0];
  if (next === undefined) return null;
  const removal = { kind: "remove", pod: next.pod, id: next.id } as const;
  if (next.isLearner) return removal;
  const isReady = ({ pod }: Member): boolean => pod !== null && ready.has(pod);
  const remaining = members.filter(({ id, isLearner }) => !isLearner && id !== next.id);
  const staying = remaining.filter(({ pod }) => pod === null || wanted.includes(pod));
  if (
    ![remaining, staying].every((voters) =>
      isQuorum(voters.filter(isReady).length, Math.max(wanted.length, voters.length)),
    )
  )
    return wait(`cannot remove ${next.pod}, because the members that stay would have no quorum`);
  return ready.get(next.pod)?.isLeader === true
    ? { kind: "transfer", pod: next.pod, id: staying.find(isReady)!.id }
    : removal;
}

/** Adds one learner, which promotes itself. The next is added once it is ready. */
function nextAddition({ wanted, ready, members }: Observation, pods: readonly Pod[]): Step | null {
  if (members === null) return null;
  const missing = wanted.filter((name) => !members.some(({ pod }) => pod === name));
  if (missing.length === 0) return null;
  const unready = members.flatMap(({ pod, isLearner }) =>
    pod !== null && (isLearner || !ready.has(pod)) ? [pod] : [],
  );
  if (unready.length > 0) return waitForPods(unready);
  // Stopping halfway would leave an even number of voters, which fails more often than one fewer.
  const stopped = missing.filter((name) => !pods.some((pod) => pod.name === name && pod.isRunning));
  return stopped.length > 0 ? wait(`not running: ${stopped.join(", ")}`) : { kind: "add", pod: missing[0]! };
}

/**
 * Replaces an outdated pod that is not ready, because the new template may be its fix. One that has started may still
 * vote, so it stays unless the others have a quorum.
 */
function nextRepair(observed: Observation, pods: readonly Pod[]): Step | null {
  const pod = pods.findLast(
    ({ name, isOutdated, hasStarted }) =>
      isOutdated && !observed.ready.has(name) && (!hasStarted || canSpare(observed, pods, name)),
  );
  return pod === undefined ? null : { kind: "delete", pod };
}

function nextRestart(observed: Observation, pods: readonly Pod[], isAvailable: boolean): Step | null {
  const unready = observed.wanted.filter((name) => !observed.ready.has(name) || !pods.some((pod) => pod.name === name));
  if (unready.length > 0) return waitForPods(unready);
  const pod = pods.findLast(({ isOutdated }) => isOutdated);
  if (pod === undefined) return null;
  if (!isAvailable) return wait("a pod has only just become ready");
  return canSpare(observed, pods, pod.name) ? { kind: "evict", pod } : wait(`the quorum depends on ${pod.name}`);
}

/** A sole member counts as dispensable, because it could otherwise never be upgraded. */
function canSpare({ wanted, ready, members }: Observation, pods: readonly Pod[], name: string): boolean {
  // Only a ready member reports the size of the cluster, which exceeds `wanted` during a shrink.
  if (ready.size === 0) return false;
  const voters =
    members?.filter(({ isLearner }) => !isLearner).length ??
    Math.max(wanted.length, ...Array.from(ready.values(), ({ memberCount }) => memberCount));
  return voters === 1 || isQuorum(pods.filter((pod) => pod.name !== name && ready.has(pod.name)).length, voters);
}

/** Returns the value of --expected-history to record. Throws if a ready pod contradicts it. */
export function nextHistory(recorded: string, ready: Observation["ready"]): string {
  if (ready.size === 0) return recorded;
  const identified = [...ready].filter(([, { history }]) => history.length > 0);
  const expected = recorded === "" || recorded === "any" ? identified[0]?.[1].history : recorded.split(",");
  if (expected === undefined) return "any";
  const other = identified.find(([, { history }]) => !history.some((id) => expected.includes(id)));
  if (other !== undefined) throw new Error(`${other[0]} serves another cluster's data (docs/helm.md#old-volumes)`);
  return expected.join();
}
