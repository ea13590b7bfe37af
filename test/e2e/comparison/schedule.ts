/** Derives a schedule from a seed: one or two overlapping faults, the cluster's settings, and its clients. */
import { Prng } from "../../support/prng.js";

/** Member 2 never has a fault of its own, so that the test can write through it. */
type Target = 0 | 1;

type Fault =
  | { readonly kind: "stall"; readonly files: "all" | "wal" | "snap" }
  | { readonly kind: "slow disk"; readonly syncMs: number }
  | { readonly kind: "low disk" | "full disk"; readonly freeMebibytes: number }
  | { readonly kind: "restart"; readonly signal: "SIGTERM" | "SIGKILL" }
  /** A partial partition cuts the link to the leader or, if the member is the leader, to one follower. */
  | { readonly kind: "pause" | "partial partition" | "full partition" | "burst" | "drain" };

type Lasting = Fault & { readonly durationMs: number };
export type ScheduledFault = Lasting & { readonly member: Target; readonly startMs: number };

export interface ClientPlan {
  readonly library: "clientv3" | "python" | "etcd3" | "jetcd" | "library" | "gateway" | "apiserver";
  readonly proxy?: "haproxy" | "nginx" | "grpc-proxy";
  /** The members that the client or its proxy knows. */
  readonly members: readonly number[];
}

export interface Schedule {
  readonly seed: number;
  /** The member that is the leader when the first fault starts. */
  readonly leader: number;
  readonly faults: readonly ScheduledFault[];
  readonly hasPasswords: boolean;
  /** Whether etcd-ts has the flags that the Helm chart and the Debian package set. */
  readonly isPackaged: boolean;
  readonly clients: readonly ClientPlan[];
}

const lasting = (prng: Prng, seconds: readonly number[], fault: Fault): Lasting => ({
  ...fault,
  durationMs: 1000 * prng.pick(seconds),
});

const stall = (prng: Prng, ...seconds: number[]): Lasting =>
  lasting(prng, seconds, { kind: "stall", files: prng.pick(["all", "all", "wal", "snap"] as const) });
const burst = (prng: Prng): Lasting => lasting(prng, [6, 10], { kind: "burst" });

/** Consecutive seeds take their first fault from this list in turn. */
const faultChoices: readonly ((prng: Prng) => Lasting)[] = [
  (prng) => stall(prng, 2, 3, 4),
  (prng) => lasting(prng, [4, 12, 20], { kind: "partial partition" }),
  (prng) => lasting(prng, [8], { kind: "drain" }),
  (prng) => lasting(prng, [10, 20], { kind: "slow disk", syncMs: prng.pick([100, 300, 1000]) }),
  (prng) => lasting(prng, [1, 2, 4, 12], { kind: "pause" }),
  (prng) => lasting(prng, [1, 2, 3], { kind: "full partition" }),
  (prng) => lasting(prng, [0.5, 3], { kind: "restart", signal: prng.pick(["SIGTERM", "SIGKILL"] as const) }),
  burst,
  (prng) => stall(prng, 0.5),
  (prng) => stall(prng, 6, 8, 15),
  (prng) => lasting(prng, [5, 12, 20], { kind: "full partition" }),
  (prng) => lasting(prng, [8], { kind: "drain" }),
  (prng) => lasting(prng, [15], { kind: "low disk", freeMebibytes: prng.pick([20, 150]) }),
  (prng) => lasting(prng, [25], { kind: "full disk", freeMebibytes: 0 }),
  (prng) => stall(prng, 30),
  (prng) => lasting(prng, [2, 8], { kind: "partial partition" }),
];

/** Number of seeds, from 1, in which each first fault occurs once alone and twice with a second fault. */
export const cycleLength = 3 * faultChoices.length;

/** Returns what a fault takes control of. Two faults that overlap must not share it. */
function resourceOf({ kind, member }: ScheduledFault): string {
  if (kind.endsWith("partition")) return "network";
  if (kind === "burst") return "writer";
  return `${kind === "stall" || kind.endsWith("disk") ? "disk" : "process"} ${member}`;
}

function secondFault(prng: Prng, first: ScheduledFault): ScheduledFault {
  const startMs = 100 * prng.between(0, Math.floor(first.durationMs / 300));
  // Only large writes exhaust the memory for a stalled disk's changes, or the space that a member has preallocated.
  const needsWrites = first.kind === "full disk" || (first.kind === "stall" && first.durationMs > 15_000);
  const fault = needsWrites ? burst(prng) : prng.pick(faultChoices)(prng);
  const second = { ...fault, member: prng.pick([0, 1] as const), startMs };
  // An operator does not drain a member while another fault is active.
  return second.kind === "drain" || resourceOf(second) === resourceOf(first) ? secondFault(prng, first) : second;
}

/** Returns whether a fault can keep its member from being part of a quorum. */
export const costsVote = ({ kind, durationMs }: ScheduledFault): boolean =>
  kind === "pause" || kind === "restart" || kind.endsWith("partition") || (kind === "stall" && durationMs > 1000);

/**
 * Turns a shutdown into a kill if another member fails too. While a watch is open, etcd keeps voting for 7 s after
 * SIGTERM, so the two members would fail at the same time only on etcd-ts.
 */
function overlapping(faults: readonly ScheduledFault[]): ScheduledFault[] {
  return faults.map((fault) => {
    const hasOther = faults.some((other) => other.member !== fault.member && costsVote(other));
    return fault.kind === "restart" && hasOther ? { ...fault, signal: "SIGKILL" } : fault;
  });
}

export function scheduleOf(seed: number): Schedule {
  const prng = new Prng(seed);
  const position = (seed + cycleLength - 1) % cycleLength;
  const first = { ...faultChoices[position % faultChoices.length]!(prng), member: 0, startMs: 0 } as const;
  const faults = position < faultChoices.length ? [first] : overlapping([first, secondFault(prng, first)]);
  const hasPasswords = seed % 2 === Math.floor(position / faultChoices.length) % 2;
  const all = [0, 1, 2];
  const oneOrAll = (): number[] => prng.pick([[0], all]);
  // These two are sampled, because each takes more CPU time than the rest. kube-apiserver cannot use a password.
  const heavy = (hasPasswords ? (["jetcd"] as const) : (["jetcd", "apiserver"] as const)).filter(
    (library) => prng.oneIn(library === "jetcd" ? 4 : 3) || (first.kind === "drain" && position > 2),
  );
  const clients: ClientPlan[] = [
    ...[[0], [1], [2], all].map((members) => ({ library: "clientv3", members }) as const),
    { library: "clientv3", proxy: "haproxy", members: all },
    { library: "clientv3", proxy: "nginx", members: all },
    { library: "clientv3", proxy: "grpc-proxy", members: oneOrAll() },
    { library: "python", members: [0] },
    { library: "gateway", members: [0] },
    ...(["etcd3", "library", ...heavy] as const).map((library) => ({ library, members: oneOrAll() })),
  ];
  return { seed, leader: prng.pick([0, 0, 1, 2]), faults, hasPasswords, isPackaged: prng.oneIn(2), clients };
}

export const clientName = ({ library, proxy, members }: ClientPlan): string =>
  `${proxy ?? library} to ${members.length === 1 ? `m${members[0]}` : "all"}`;

export function scheduleText({ leader, faults, hasPasswords, isPackaged }: Schedule): string {
  const faultTexts = faults.map(({ kind, member, startMs, durationMs, ...details }) => {
    const detail = Object.entries(details).map(([name, value]) => ` (${name} ${String(value)})`);
    const target = kind === "burst" ? "" : ` of m${member}`;
    return `${kind}${detail.join("")}${target} from ${startMs / 1000} to ${(startMs + durationMs) / 1000} s`;
  });
  const settings = [...(hasPasswords ? ["passwords"] : []), ...(isPackaged ? ["packaged flags"] : [])];
  return [faultTexts.join(" and "), `leader m${leader}`, ...settings].join(", ");
}
