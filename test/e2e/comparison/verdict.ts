/** Decides whether etcd-ts did worse than etcd in a schedule. All allowances and exceptions are in this file. */
import { callTimeoutMs, leaseTtlMs, measures, type Measure, type Outcome } from "./outcome.js";
import { clientName, costsVote, type ClientPlan, type Schedule } from "./schedule.js";
import { storeOperations, type StoreOutcome } from "./store-probe.js";

/**
 * The timing allowance. Two runs of the same server differ by up to one election, which takes 1 to 2 s at random, and
 * by the clients' reconnection backoff, which grows with the outage and has a jitter of 20%. A duration may therefore
 * exceed etcd's by 2 s plus a quarter, and the failed calls by those that are sent in 2 s plus a quarter. No call may
 * fail if none failed on etcd, apart from `unluckyCallsMax`, and the other counts have no allowance.
 */
const allowance = { ms: 2000, factor: 1.25 };

/**
 * Chance also decides whether a call is in flight when a fault starts, and whether an outage outlasts a lease. Unless a
 * difference is decisive, it therefore fails only if it recurs in this many runs, or at a higher rate (rates.ts).
 */
const runsMax = 3;

const electionTimeoutMs = 1000;
/** The longest time that a follower waits before it campaigns. */
const electionMsMax = 2 * electionTimeoutMs;

/** What one server's cluster did in one run. */
export interface Result {
  /** In the order of the schedule's clients. */
  readonly outcomes: readonly Outcome[];
  /** The members that have a fault, from m0. */
  readonly stores: readonly StoreOutcome[];
  /** Number of members that exited by themselves, or that did not serve again after the faults. */
  readonly failedMembers: number;
}

export type Run = Readonly<Record<"ours" | "etcd", Result>>;

export interface Difference {
  /** The client and the measure. */
  readonly subject: string;
  readonly measure: string;
  readonly ours: number;
  readonly etcd: number;
  /** Whether timing cannot explain it. */
  readonly isDecisive: boolean;
  readonly exception: string | undefined;
}

interface Case {
  readonly schedule: Schedule;
  readonly client: ClientPlan;
  readonly measure: Measure;
  readonly ours: Outcome;
  readonly etcd: Outcome;
}

export const isDrainOnly = ({ faults }: Schedule): boolean => faults.every(({ kind }) => kind === "drain");

export const hasIsolation = ({ faults }: Schedule): boolean => faults.some(({ kind }) => kind === "full partition");

/** Returns the time between a client's calls. A drain must not fail any, so it is tested with more. */
export const callIntervalMs = (schedule: Schedule): number => (isDrainOnly(schedule) ? 250 : 500);

/** Time before the end of a long fault at which a role is revoked. By then, the fault has had its full effect. */
const revocationLeadMs = 8000;

/** Returns how many of a client's writes an isolated leader can accept before it steps down. Every second call is one. */
const acceptedWritesMax = (schedule: Schedule): number => electionMsMax / (2 * callIntervalMs(schedule));

/** Returns the time, from the start of the first fault, at which the guest's role is revoked. */
export const revocationMs = ({ faults: [first] }: Schedule): number =>
  Math.max(first!.durationMs / 2, first!.durationMs - revocationLeadMs);

/** Returns how long the leader that a client depends on has lacked a quorum, going by the outages on etcd. */
function withoutQuorumMs({ schedule: { faults, leader }, client, etcd }: Case, { outcomes }: Result): number {
  const isLeaderIsolated = faults.some(({ kind, member }) => kind === "full partition" && member === leader);
  if (isLeaderIsolated && client.members.includes(leader)) return etcd.outageMs;
  return Math.min(...outcomes.map(({ outageMs }) => outageMs));
}

/**
 * Returns whether a client of etcd's gRPC proxy gave up on its lease while the proxy's only member was an isolated
 * leader. The proxy can pass on only every second renewal, so its client may have less than a third of the TTL left
 * when a fault starts. The client notices the end of the TTL up to a second late.
 */
function isProxyLeaseLostInIsolation({ schedule: { faults, leader }, client, ours }: Case): boolean {
  const [first, ...others] = faults;
  if (first?.kind !== "full partition" || first.member !== leader || others.some(costsVote)) return false;
  const lostMs = ours.leaseLostAfterMs ?? Infinity;
  const isPinned = client.proxy === "grpc-proxy" && client.members.every((member) => member === leader);
  return isPinned && lostMs >= leaseTtlMs / 3 && lostMs <= first.durationMs + 1000;
}

/** Returns whether a fault keeps every renewal of a client from the cluster for a whole TTL, on either server. */
function isCutOffForTtl({ schedule, client: { members } }: Case): boolean {
  return schedule.faults.some(
    ({ kind, member, durationMs }) =>
      (kind === "pause" || kind === "full partition") &&
      durationMs >= leaseTtlMs &&
      members.every((each) => each === member),
  );
}

/** Returns whether m0, the gateway's member, is the client's only one, and has another fault while it shuts down. */
function isShutdownDuringFault({ schedule: { faults }, client: { members } }: Case): boolean {
  const own = faults.filter(({ kind, member }) => member === 0 && kind !== "burst");
  const hasShutdown = own.some((fault) => fault.kind === "restart" && fault.signal === "SIGTERM");
  return hasShutdown && own.length > 1 && members.every((member) => member === 0);
}

/**
 * Returns whether the client's leader is isolated, and a follower's WAL recovers from a stall too late for etcd to
 * replace that leader. etcd then needs up to two more election timeouts.
 */
function isLeaderIsolatedDuringStall({ schedule: { faults, leader }, client }: Case): boolean {
  const partition = faults.find(({ kind, member }) => kind === "full partition" && member === leader);
  if (partition === undefined || !client.members.includes(leader)) return false;
  return faults.some((fault) => {
    if (fault.kind !== "stall" || fault.files === "snap" || fault.member === leader) return false;
    const leftMs = partition.startMs + partition.durationMs - (fault.startMs + fault.durationMs);
    const delaysElection = fault.durationMs > electionTimeoutMs && fault.startMs < partition.startMs + electionMsMax;
    return delaysElection && leftMs > 0 && leftMs < electionMsMax;
  });
}

/** The differences that docs/migrate.md and docs/internals/differences.md document. */
const exceptions: Readonly<Record<string, (found: Case, etcd: Result) => boolean>> = {
  "a stale member ends a watch that the client does not resume": ({ client, measure, ours, etcd }) => {
    const others = ours.watchEnds.filter(({ afterMs, reason }) => afterMs < 7000 || !reason.includes("withdrawn"));
    const isResumed = !["python", "gateway"].includes(client.library);
    return measure === "endedWatches" && !isResumed && others.length <= etcd.endedWatches;
  },
  // A lease has at least two thirds of its TTL left, and the client gives up at most 1.5 s earlier than on etcd.
  "a leader without a quorum does not confirm renewals": (found, etcd) =>
    found.measure === "lostLeases" &&
    found.ours.lostLocks <= found.etcd.lostLocks &&
    withoutQuorumMs(found, etcd) >= (2 / 3) * leaseTtlMs - 1500,
  // The client stops renewing, so its lock expires too.
  "a leader without a quorum does not confirm the gRPC proxy's renewals": (found) =>
    ["lostLeases", "lostLocks"].includes(found.measure) && isProxyLeaseLostInIsolation(found),
  // Such a lease is due to expire. It survives on etcd if the stall causes an election, which restarts its TTL.
  "a disk stall does not extend a lease that has not been renewed": (found) =>
    ["lostLeases", "lostLocks"].includes(found.measure) &&
    isCutOffForTtl(found) &&
    found.schedule.faults.some(({ kind, durationMs }) => kind === "stall" && durationMs > electionTimeoutMs),
  // The writes that an isolated leader has accepted can be committed only if it has no successor when it rejoins.
  "an isolated leader is replaced as soon as a disk stall ends": (found) => {
    const { schedule, measure, ours, etcd } = found;
    return (
      measure === "failedCalls" &&
      isLeaderIsolatedDuringStall(found) &&
      ours.failedCalls <= etcd.failedCalls + acceptedWritesMax(schedule) &&
      ours.errors.every((error) => etcd.errors.includes(error) || error.includes("previous leader failure"))
    );
  },
  // The check takes less than a second, in which nginx sends the member at most one of a client's calls. Only large
  // writes exhaust the member's reserve.
  "a member with a full disk checks the cluster before it closes its ports": ({
    schedule,
    client,
    measure,
    ours,
    etcd,
  }) =>
    measure === "failedCalls" &&
    client.proxy === "nginx" &&
    schedule.faults.some(({ kind }) => kind === "full disk" || kind === "low disk") &&
    schedule.faults.some(({ kind }) => kind === "burst") &&
    ours.failedCalls <= etcd.failedCalls + 1 &&
    ours.errors.some((error) => error.includes("502 (Bad Gateway)")),
  // On etcd, the gateway's watch keeps the other connections open, so they have two outages with service in between.
  // The gateway itself has a single one, as all clients have on etcd-ts, and is therefore the baseline.
  "a JSON watch does not delay a shutdown": (found, { outcomes }) => {
    const { schedule, measure, ours } = found;
    const gateway = outcomes[schedule.clients.findIndex(({ library }) => library === "gateway")];
    if (gateway === undefined || !isShutdownDuringFault(found)) return false;
    if (measure === "failedCalls") return found.etcd.failedCalls > 0 && ours.failedCalls <= gateway.failedCalls;
    return measure === "outageMs" && ours.outageMs <= gateway.outageMs;
  },
  // etcd renews for another 7 s. The outage must be long enough to end a lease, and no longer than on etcd.
  "a keepalive stream does not delay a shutdown": (found) =>
    ["lostLeases", "lostLocks"].includes(found.measure) &&
    isShutdownDuringFault(found) &&
    found.ours.outageMs >= (2 / 3) * leaseTtlMs &&
    found.ours.outageMs <= found.etcd.outageMs,
};

export const exceptionNames = Object.keys(exceptions);

const safetyMeasures: readonly Measure[] = ["staleReads", "skippedEvents"];
const streamMeasures: readonly Measure[] = ["lostLeases", "lostLocks", "endedWatches", "watchDelayMs"];

/** Returns whether a cluster did something that a busy machine cannot excuse. */
export const hasWrongResult = ({ outcomes, stores }: Result): boolean =>
  stores.some(({ wrongResults }) => wrongResults.length > 0) ||
  outcomes.some((outcome) => safetyMeasures.some((measure) => outcome[measure] > 0));

const isDirect = ({ library, proxy }: ClientPlan): boolean => library === "clientv3" && proxy === undefined;

/** Returns a figure of each clientv3 that uses a single member. */
const pinnedFigures = ({ schedule: { clients }, measure }: Case, { outcomes }: Result): number[] =>
  outcomes.filter((_, i) => isDirect(clients[i]!) && clients[i]!.members.length === 1).map((each) => each[measure]);

/**
 * Returns etcd's figure for a client. Most clients with several endpoints pick a member for each stream at random, and
 * may be lucky on etcd only. Their streams are compared with the worst that a clientv3 on one member has experienced.
 * The watches of a direct clientv3 start on m0, so they can end up on a failed m1 only if m0 restarts.
 */
function baseline(found: Case, result: Result): number {
  const { schedule, client, measure, etcd } = found;
  if (client.members.length === 1 || !streamMeasures.includes(measure)) return etcd[measure];
  const pinned = pinnedFigures(found, result);
  if (!isDirect(client)) return Math.max(etcd[measure], ...pinned);
  const isMoved = schedule.faults.some(({ kind, member }) => kind === "restart" && member === 0);
  const canMoveToFault = isMoved && schedule.faults.some((fault) => fault.member === 1 && costsVote(fault));
  return measure === "watchDelayMs" && canMoveToFault ? Math.max(etcd[measure], pinned[1]!) : etcd[measure];
}

/**
 * Returns how many calls may fail for a client that had no failure on etcd. No balancer can avoid a member that has just
 * been isolated, so a client with several endpoints may get its share of the first calls that fail on etcd's members.
 */
function unluckyCallsMax(found: Case, result: Result): number {
  const memberCount = found.client.members.length;
  if (memberCount === 1 || !hasIsolation(found.schedule)) return 0;
  const share = pinnedFigures(found, result).reduce((sum, each) => sum + each, 0) / memberCount;
  return Math.min(Math.ceil(share), acceptedWritesMax(found.schedule));
}

function limitOf(found: Case, result: Result): number {
  const { schedule, client, measure } = found;
  const etcd = baseline(found, result);
  if (safetyMeasures.includes(measure)) return 0;
  if (measure.endsWith("Ms")) return allowance.factor * etcd + allowance.ms;
  // A watch that ends with an error is better than one that stops without the client knowing.
  if (measure === "endedWatches")
    return Math.max(etcd, found.etcd.endedWatches + found.etcd.silentWatches - found.ours.silentWatches);
  // These clients have only the lock's lease. If both servers have revoked it, finding out is better than not knowing.
  if (measure === "lostLeases" && ["python", "gateway"].includes(client.library))
    return Math.max(etcd, Math.min(found.ours.lostLocks, found.etcd.lostLocks));
  if (measure !== "failedCalls") return etcd;
  return etcd === 0
    ? unluckyCallsMax(found, result)
    : allowance.factor * etcd + allowance.ms / callIntervalMs(schedule);
}

/**
 * Compares one member's store. Its durations may exceed etcd's by the call timeout, because any follower lags, and an
 * operation has several calls. Keys or permissions that are outdated by more than that count as wrong results,
 * unless a pause explains it: on either server, a read that has waited for the process races with its catch-up.
 */
function storeDifferences(schedule: Schedule, member: number, ours: StoreOutcome, etcd: StoreOutcome): Difference[] {
  const pause = schedule.faults.find((fault) => fault.kind === "pause" && fault.member === member);
  const pausedAfter = (ms: number): number =>
    pause === undefined ? 0 : Math.min(pause.durationMs, pause.startMs + pause.durationMs - ms);
  const figure = (name: string, isDecisive: boolean, of: (outcome: StoreOutcome) => number): Difference => ({
    subject: `m${member}: ${name}`,
    measure: name,
    ours: of(ours),
    etcd: of(etcd),
    isDecisive,
    exception: undefined,
  });
  const revoked = figure("revokedMs", ours.revokedMs > pausedAfter(revocationMs(schedule)), (each) => each.revokedMs);
  // If etcd had no quorum for the revocation, its paused member had that much less time in which to miss it.
  const headStartMs = revoked.isDecisive ? 0 : Math.max(0, etcd.revokedAtMs - ours.revokedAtMs);
  const durations = [
    figure("staleMs", ours.staleMs > pausedAfter(0), ({ staleMs }) => staleMs),
    revoked,
    ...storeOperations.map((name, i) => figure(`${name} outageMs`, false, ({ outagesMs }) => outagesMs[i]!)),
  ];
  const limitMs = (each: Difference): number =>
    allowance.factor * each.etcd + callTimeoutMs + (each === revoked ? headStartMs : 0);
  const wrong = figure(`wrongResults (${ours.wrongResults[0]})`, true, ({ wrongResults }) => wrongResults.length);
  return [...(wrong.ours > 0 ? [wrong] : []), ...durations.filter((each) => each.ours > limitMs(each))];
}

/** Returns the figures of a run in which etcd-ts exceeds the allowance. */
export function differencesOf(schedule: Schedule, run: Run): Difference[] {
  const differences = schedule.clients.flatMap((client, i) =>
    measures.flatMap((measure): Difference[] => {
      const found = { schedule, client, measure, ours: run.ours.outcomes[i]!, etcd: run.etcd.outcomes[i]! };
      const [ours, etcd] = [found.ours[measure], baseline(found, run.etcd)];
      if (ours <= limitOf(found, run.etcd)) return [];
      const isCausedByDrain = measure === "failedCalls" && isDrainOnly(schedule);
      const isDecisive = safetyMeasures.includes(measure) || isCausedByDrain;
      const exception = exceptionNames.find((name) => exceptions[name]!(found, run.etcd));
      return [{ subject: `${clientName(client)}: ${measure}`, measure, ours, etcd, isDecisive, exception }];
    }),
  );
  differences.push(...run.ours.stores.flatMap((store, i) => storeDifferences(schedule, i, store, run.etcd.stores[i]!)));
  const [ours, etcd] = [run.ours.failedMembers, run.etcd.failedMembers];
  if (ours > etcd)
    differences.push({
      subject: "failedMembers",
      measure: "failedMembers",
      ours,
      etcd,
      isDecisive: true,
      exception: undefined,
    });
  return differences;
}

export type Verdict =
  | { readonly kind: "passed" | "undecided" }
  | { readonly kind: "failed"; readonly differences: readonly Difference[] };

/** Takes the differences of each run so far. If the verdict is undecided, the schedule must run again. */
export function verdictOf(runs: readonly (readonly Difference[])[]): Verdict {
  const unexplained = runs.map((run) => run.filter(({ exception }) => exception === undefined));
  const decisive = unexplained.flat().filter(({ isDecisive }) => isDecisive);
  if (decisive.length > 0) return { kind: "failed", differences: decisive };
  const recurring = unexplained[0]!.filter(({ subject }) =>
    unexplained.every((run) => run.some((each) => each.subject === subject)),
  );
  if (recurring.length === 0) return { kind: "passed" };
  return runs.length < runsMax ? { kind: "undecided" } : { kind: "failed", differences: recurring };
}
