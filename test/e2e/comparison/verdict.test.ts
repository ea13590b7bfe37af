/** Tests the comparison's schedules, figures and verdicts on constructed histories. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { outcomeOf, type CallRecord, type History, type Outcome } from "./outcome.js";
import { higherRates, needsMoreRuns, sampleOf, type Sample } from "./rates.js";
import { clientName, costsVote, scheduleOf, type ClientPlan, type Schedule, type ScheduledFault } from "./schedule.js";
import { differencesOf, verdictOf, type Difference } from "./verdict.js";

const period = {
  startMs: 1000,
  endMs: 20_000,
  writes: [
    { key: "busy", revision: 5, atMs: 2000 },
    { key: "busy", revision: 7, atMs: 3000 },
    { key: "quiet", revision: 9, atMs: 4000 },
  ],
};

function measure(history: Partial<History>): Outcome {
  const events = new Map(period.writes.map(({ key, revision, atMs }) => [revision, { key, atMs }]));
  return outcomeOf({ calls: [], events, endedWatches: [], lostLeases: [], ...history }, period, "busy", false);
}

const call = (method: "put" | "get", sentMs: number, atMs?: number, revision = 7): CallRecord => ({
  method,
  sentMs,
  ...(atMs !== undefined && { response: { atMs, revision } }),
});

test("an outage lasts until a call of the same kind succeeds, or until the end", () => {
  const calls = [call("put", 500), call("put", 2000), call("get", 2500, 2600), call("put", 5000, 5100)];
  const { failedCalls, outageMs } = measure({ calls });
  assert.deepEqual([failedCalls, outageMs], [1, 3100]);
  assert.equal(measure({ calls: [...calls, call("get", 6000)] }).outageMs, 14_000);
});

test("a read is stale only if it misses a write that was acknowledged before it was sent", () => {
  assert.equal(measure({ calls: [call("get", 2900, 3500, 5), call("put", 3100, 3200, 0)] }).staleReads, 0);
  assert.equal(measure({ calls: [call("get", 3100, 3200, 5)] }).staleReads, 1);
});

test("a missing event makes a watch silent, unless it has ended or has skipped the event", () => {
  const figures = (history: Partial<History>): number[] => {
    const { silentWatches, endedWatches, skippedEvents, watchDelayMs } = measure(history);
    return [silentWatches, endedWatches, skippedEvents, watchDelayMs];
  };
  const events = new Map([5, 7].map((revision) => [revision, { key: "busy", atMs: 3500 }]));
  assert.deepEqual(figures({}), [0, 0, 0, 0]);
  assert.deepEqual(figures({ events }), [1, 0, 0, 16_000]);
  assert.deepEqual(figures({ events, endedWatches: [{ key: "quiet", atMs: 3000, reason: "" }] }), [0, 1, 0, 1500]);
  events.delete(5);
  assert.deepEqual(figures({ events }), [1, 0, 1, 18_000]);
});

const timing = { startMs: 0, durationMs: 9000 };
const pause: ScheduledFault = { kind: "pause", member: 0, ...timing };

interface Comparison {
  readonly client?: ClientPlan;
  readonly faults?: readonly ScheduledFault[];
  /** The outcome of a second client, a clientv3 with one endpoint, on both servers. */
  readonly pinned?: Partial<Outcome>;
}

function compare(ours: Partial<Outcome>, etcd: Partial<Outcome>, given: Comparison = {}): Difference[] {
  const { client = { library: "python", members: [0] }, faults = [pause], pinned = {} } = given;
  const clients = [client, { library: "clientv3", members: [0] } as const];
  const schedule: Schedule = { ...scheduleOf(1), leader: 0, faults, clients };
  const result = (outcome: Partial<Outcome>) => ({
    outcomes: [outcome, pinned].map((each) => ({ ...measure({}), ...each })),
    stores: [],
    failedMembers: 0,
  });
  return differencesOf(schedule, { ours: result(ours), etcd: result(etcd) });
}

const kindOf = (...runs: Difference[][]): string => verdictOf(runs).kind;

test("durations and failed calls have an allowance, except that no call may fail if none did on etcd", () => {
  for (const [name, etcd, limit] of [
    ["outageMs", 4000, 7000],
    ["watchDelayMs", 0, 2000],
    ["failedCalls", 20, 29],
    ["failedCalls", 0, 0],
    ["lostLeases", 0, 0],
    ["lostLocks", 0, 0],
    ["endedWatches", 1, 1],
    ["silentWatches", 0, 0],
  ] as const) {
    assert.deepEqual(compare({ [name]: limit }, { [name]: etcd }), []);
    const subjects = compare({ [name]: limit + 1 }, { [name]: etcd }).map(({ subject }) => subject);
    assert.deepEqual(subjects, [`python to m0: ${name}`]);
  }
});

test("a client with several endpoints may get its share of the calls that an isolated member fails on etcd too", () => {
  const given: Comparison = {
    client: { library: "etcd3", members: [0, 1, 2] },
    faults: [{ ...pause, kind: "full partition" }],
    pinned: { failedCalls: 2 },
  };
  const count = (failedCalls: number, changes: Comparison = {}): number =>
    compare({ failedCalls }, {}, { ...given, ...changes }).length;
  assert.deepEqual([count(1), count(2)], [0, 1]);
  const long = { pinned: { failedCalls: 30 } };
  assert.deepEqual([count(2, long), count(3, long)], [0, 1]);
  for (const changes of [{ pinned: {} }, { faults: [pause] }, { client: { library: "etcd3", members: [0] } }] as const)
    assert.equal(count(1, changes), 1);
});

const worse = (...outcomes: Parameters<typeof compare>): string[] => compare(...outcomes).map((each) => each.measure);

test("a client may notice the loss of a lease that etcd has also revoked, but not give up a valid one", () => {
  assert.deepEqual(worse({ lostLeases: 1, lostLocks: 1 }, { lostLocks: 1 }), []);
  assert.deepEqual(worse({ lostLeases: 1 }, { lostLocks: 1 }), ["lostLeases"]);
  assert.deepEqual(worse({ lostLeases: 1, lostLocks: 1 }, {}), ["lostLeases", "lostLocks"]);
  const withTwoLeases = { client: { library: "etcd3", members: [0] } } as const;
  assert.deepEqual(worse({ lostLeases: 1, lostLocks: 1 }, { lostLocks: 1 }, withTwoLeases), ["lostLeases"]);
});

test("a watch may end in place of one that is silent on etcd, but not the reverse", () => {
  assert.deepEqual(worse({ endedWatches: 1 }, { silentWatches: 1 }), []);
  assert.deepEqual(worse({ endedWatches: 2 }, { silentWatches: 1 }), ["endedWatches"]);
  assert.deepEqual(worse({ endedWatches: 1, silentWatches: 1 }, { silentWatches: 1 }), ["endedWatches"]);
  assert.deepEqual(worse({ silentWatches: 1 }, { endedWatches: 1 }), ["silentWatches"]);
});

test("a difference fails a schedule if the same one occurs in three runs", () => {
  const [calls, lease] = [compare({ failedCalls: 1 }, {}), compare({ lostLeases: 1 }, {})];
  assert.equal(kindOf([]), "passed");
  assert.equal(kindOf(calls, calls), "undecided");
  assert.equal(kindOf(calls, lease), "passed");
  assert.equal(kindOf(calls, calls, []), "passed");
  assert.deepEqual(verdictOf([[...calls, ...lease], calls, calls]), { kind: "failed", differences: calls });
});

test("a stale read, a skipped event, a failed member or a call that a drain fails needs no second run", () => {
  assert.equal(kindOf(compare({ staleReads: 1 }, { staleReads: 1 })), "failed");
  assert.equal(kindOf(compare({ failedCalls: 1 }, {}), compare({ skippedEvents: 1 }, {})), "failed");
  const [ours, etcd] = [1, 0].map((failedMembers) => ({ outcomes: [], stores: [], failedMembers }));
  assert.equal(kindOf(differencesOf({ ...scheduleOf(1), clients: [] }, { ours: ours!, etcd: etcd! })), "failed");
  const faults = [{ ...pause, kind: "drain" } as const];
  assert.equal(kindOf(compare({ failedCalls: 1 }, {}, { faults })), "failed");
});

test("outdated keys or permissions need no second run, unless their member was paused for as long", () => {
  const long = { ...pause, durationMs: 12_000 };
  for (const [name, explainedMs] of Object.entries({ staleMs: 12_000, revokedMs: 6000 })) {
    const result = (ms: number) => ({
      outcomes: [],
      stores: [{ wrongResults: [], staleMs: 0, revokedMs: 0, revokedAtMs: 0, outagesMs: [0, 0, 0, 0], [name]: ms }],
      failedMembers: 0,
    });
    const outdated = (ms: number, fault: ScheduledFault): Difference[] =>
      differencesOf({ ...scheduleOf(1), faults: [fault], clients: [] }, { ours: result(ms), etcd: result(0) });
    const explained = outdated(explainedMs, long);
    assert.deepEqual([kindOf(explained), kindOf(explained, explained, explained)], ["undecided", "failed"]);
    assert.equal(kindOf(outdated(explainedMs + 1, long)), "failed");
    assert.equal(kindOf(outdated(explainedMs, { ...long, member: 1 })), "failed");
    assert.equal(kindOf(outdated(explainedMs, { ...long, kind: "full partition" })), "failed");
  }
});

test("a paused member may miss a revocation for as much longer as etcd took to acknowledge it", () => {
  const schedule: Schedule = { ...scheduleOf(1), faults: [{ ...pause, durationMs: 12_000 }], clients: [] };
  const result = (revokedMs: number, revokedAtMs: number) => ({
    outcomes: [],
    stores: [{ wrongResults: [], staleMs: 0, revokedMs, revokedAtMs, outagesMs: [0, 0, 0, 0] }],
    failedMembers: 0,
  });
  const verdict = (revokedMs: number, onEtcdAtMs: number): string =>
    kindOf(differencesOf(schedule, { ours: result(revokedMs, 6000), etcd: result(0, onEtcdAtMs) }));
  assert.equal(verdict(5500, 6500), "passed");
  assert.equal(verdict(5500, 6499), "undecided");
  assert.equal(verdict(6001, 13_000), "failed", "the pause does not explain it");
});

test("only streams that a client places at random are compared with those of another client", () => {
  const pinned = { watchDelayMs: 9000, failedCalls: 9 };
  const count = (client: ClientPlan): number => compare(pinned, {}, { client, pinned }).length;
  assert.equal(count({ library: "etcd3", members: [0, 1, 2] }), 1);
  assert.equal(count({ library: "etcd3", members: [0] }), 2);
  assert.equal(count({ library: "clientv3", members: [0, 1, 2] }), 2);
});

test("an ended watch is allowed only if a stale member ended it, and the client never resumes watches", () => {
  const ended = (afterMs: number, reason: string, given?: Comparison): string =>
    kindOf(compare({ endedWatches: 1, watchEnds: [{ afterMs, reason }] }, {}, given));
  const withdrawn = "etcdserver: member has withdrawn from service";
  assert.equal(ended(7500, withdrawn), "passed");
  assert.equal(ended(6000, withdrawn), "undecided");
  assert.equal(ended(7500, "required revision has been compacted"), "undecided");
  assert.equal(ended(7500, withdrawn, { client: { library: "clientv3", members: [1] } }), "undecided");
});

test("a lost lease is allowed only if the leader had no quorum for almost as long as the lease had left", () => {
  const lost = (outageMs: number, given: Comparison, lostLocks = 0): string =>
    kindOf(compare({ lostLeases: 1, lostLocks }, { outageMs }, given));
  const pinned = { outageMs: 6000 };
  assert.equal(lost(6000, { pinned }), "passed");
  assert.equal(lost(6000, { faults: [{ ...pause, kind: "full partition" }] }), "passed");
  assert.equal(lost(4000, { pinned }), "undecided");
  assert.equal(lost(6000, {}), "undecided", "another client was served");
  assert.equal(lost(6000, { pinned }, 1), "undecided");
});

test("a client of the gRPC proxy may give up its lock only while the proxy's member is an isolated leader", () => {
  const partition: ScheduledFault = { kind: "full partition", member: 0, startMs: 0, durationMs: 5000 };
  const client: ClientPlan = { library: "clientv3", proxy: "grpc-proxy", members: [0] };
  const lost = (afterMs: number, given: Comparison = {}): string => {
    const ours = { ...measure({ lostLeases: [{ atMs: period.startMs + afterMs, reason: "" }] }), lostLocks: 1 };
    return kindOf(compare(ours, {}, { client, faults: [partition], ...given }));
  };
  assert.deepEqual([lost(3000), lost(4000), lost(6000), lost(6100)], ["undecided", "passed", "passed", "undecided"]);
  for (const given of [
    { client: { ...client, members: [0, 1, 2] } },
    { client: { library: "clientv3", members: [0] } },
    { faults: [{ ...partition, member: 1 }] },
    { faults: [{ ...partition, kind: "partial partition" }] },
    { faults: [partition, pause] },
    { faults: [{ kind: "burst", member: 0, ...timing }, partition] },
  ] satisfies Comparison[])
    assert.equal(lost(5000, given), "undecided");
  assert.equal(kindOf(compare({ lostLocks: 1 }, {}, { client, faults: [partition] })), "undecided");
});

test("a restart during a fault may cost a lock only if the outage outlasts the lease, but not etcd's outage", () => {
  const restart: ScheduledFault = { kind: "restart", signal: "SIGTERM", member: 0, ...timing };
  const slow: ScheduledFault = { kind: "slow disk", syncMs: 1000, member: 0, ...timing };
  const lost = (outageMs: number, given: Comparison = {}): string =>
    kindOf(
      compare({ lostLeases: 1, lostLocks: 1, outageMs }, { outageMs: 9000 }, { faults: [restart, slow], ...given }),
    );
  assert.deepEqual([lost(6000), lost(7000), lost(9100)], ["undecided", "passed", "undecided"]);
  for (const given of [
    { faults: [restart] },
    { faults: [{ ...restart, signal: "SIGKILL" }, slow] },
    { client: { library: "clientv3", members: [0, 1, 2] } },
  ] satisfies Comparison[])
    assert.equal(lost(7000, given), "undecided");
});

test("a lost lock is allowed only if the client's only member was cut off for a whole TTL, and a disk stalled", () => {
  const stall: ScheduledFault = { kind: "stall", files: "wal", member: 1, ...timing };
  const lost = (fault: ScheduledFault, members = [0]): string =>
    kindOf(
      compare({ lostLeases: 1, lostLocks: 1 }, {}, { faults: [fault, stall], client: { library: "etcd3", members } }),
    );
  const long = { ...pause, durationMs: 12_000 };
  assert.equal(lost(long), "passed");
  assert.equal(lost({ ...long, kind: "full partition" }), "passed");
  assert.equal(lost(pause), "undecided");
  assert.equal(lost(long, [1]), "undecided");
  assert.equal(lost(long, [0, 1, 2]), "undecided");
  assert.equal(lost({ ...long, kind: "partial partition" }), "undecided");
  assert.equal(lost({ ...long, kind: "stall", files: "all" }), "undecided");
  assert.equal(kindOf(compare({ failedCalls: 1 }, {}, { faults: [long, stall] })), "undecided");
  for (const faults of [[long], [long, { ...stall, durationMs: 500 }]])
    assert.equal(kindOf(compare({ lostLocks: 1 }, {}, { faults })), "undecided");
});

test("writes that an isolated leader accepted may fail only if a stalled WAL prevented etcd's election", () => {
  const partition: ScheduledFault = { kind: "full partition", member: 0, startMs: 900, durationMs: 3000 };
  const stall: ScheduledFault = { kind: "stall", files: "all", member: 1, startMs: 0, durationMs: 3000 };
  const lost = { failedCalls: 2, errors: ["etcdserver: request timed out, possibly due to previous leader failure"] };
  const verdict = (ours: Partial<Outcome>, faults: ScheduledFault[] = [stall, partition], members = [0]): string =>
    kindOf(compare({ ...lost, ...ours }, {}, { faults, client: { library: "clientv3", members } }));
  assert.equal(verdict({}), "passed");
  for (const ours of [{ failedCalls: 3 }, { errors: [...lost.errors, "timed out"] }, { lostLocks: 1 }])
    assert.equal(verdict(ours), "undecided");
  assert.equal(verdict({}, [stall, partition], [1]), "undecided");
  for (const faults of [
    [partition],
    [stall, { ...partition, member: 1 }],
    [stall, { ...partition, startMs: 2000 }],
    [{ ...stall, durationMs: 4000 }, partition],
    [
      { ...stall, startMs: 9000 },
      { ...partition, durationMs: 12_000 },
    ],
    [{ ...stall, startMs: 2500, durationMs: 500 }, partition],
    [{ ...stall, files: "snap" }, partition],
    [{ ...stall, member: 0 }, partition],
  ] satisfies ScheduledFault[][])
    assert.equal(verdict({}, faults), "undecided");
});

test("nginx may lose the one call that it sends to a member whose disk has just filled", () => {
  const fullDisk: ScheduledFault = { kind: "full disk", freeMebibytes: 0, member: 0, ...timing };
  const burst: ScheduledFault = { kind: "burst", member: 0, ...timing };
  const given: Comparison = {
    client: { library: "clientv3", proxy: "nginx", members: [0, 1, 2] },
    faults: [fullDisk, burst],
  };
  const verdict = (ours: Partial<Outcome>, changes: Comparison = {}): string =>
    kindOf(compare({ failedCalls: 1, errors: ["502 (Bad Gateway)"], ...ours }, {}, { ...given, ...changes }));
  assert.equal(verdict({}), "passed");
  for (const ours of [{ failedCalls: 2 }, { errors: ["timed out"] }, { lostLocks: 1 }])
    assert.equal(verdict(ours), "undecided");
  for (const faults of [[fullDisk], [pause, burst]]) assert.equal(verdict({}, { faults }), "undecided");
  assert.equal(verdict({}, { client: { library: "clientv3", members: [0, 1, 2] } }), "undecided");
});

test("a shutdown during another fault of a client's only member may cost as much as it costs etcd's gateway", () => {
  const shutdown: ScheduledFault = { kind: "restart", signal: "SIGTERM", member: 0, ...timing };
  const verdict = (ours: Partial<Outcome>, faults: ScheduledFault[], members = [0], failedCalls = 6): string => {
    const clients = [{ library: "python", members } as const, { library: "gateway", members: [0] } as const];
    const result = (outcome: Partial<Outcome>) => ({
      outcomes: [outcome, { outageMs: 9000, failedCalls: 17 }].map((each) => ({ ...measure({}), ...each })),
      stores: [],
      failedMembers: 0,
    });
    const run = { ours: result(ours), etcd: result({ outageMs: 3000, failedCalls }) };
    return kindOf(differencesOf({ ...scheduleOf(1), faults, clients }, run));
  };
  const worst = { outageMs: 9000, failedCalls: 17 };
  assert.equal(verdict(worst, [shutdown, pause]), "passed");
  for (const ours of [{ outageMs: 9001 }, { failedCalls: 18 }, { lostLocks: 1 }])
    assert.equal(verdict(ours, [shutdown, pause]), "undecided");
  assert.equal(verdict(worst, [shutdown, pause], [0, 1, 2]), "undecided");
  assert.equal(verdict({ failedCalls: 1 }, [shutdown, pause], [0], 0), "undecided");
  for (const faults of [
    [shutdown],
    [shutdown, { ...pause, member: 1 }],
    [shutdown, { ...pause, kind: "burst" }],
    [{ ...shutdown, signal: "SIGKILL" }, pause],
  ] satisfies ScheduledFault[][])
    assert.equal(verdict(worst, faults), "undecided");
});

/** Returns one run for each character: the server that did worse is "o" (ours), "e" (etcd), "b" (both) or ".". */
const samplesOf = (runs: string, name = "lostLocks", fault = "pause"): Sample[] =>
  Array.from(runs, (run) => ({
    faults: [fault],
    ours: "ob".includes(run) ? [name] : [],
    etcd: "eb".includes(run) ? [name] : [],
  }));

test("a lost lock repeats a schedule until the rates of the two servers decide", () => {
  for (const [runs, expected] of Object.entries({
    ".": "passed",
    e: "passed",
    b: "passed",
    o: "undecided",
    ".o": "undecided",
    "o...": "undecided",
    "o....": "passed",
    oe: "passed",
    "oo.oo": "undecided",
    "oo.oo.o": "failed",
    "o.o.o.oo": "failed",
    "o.o.o.o.": "passed",
  })) {
    const samples = samplesOf(runs);
    const kind = higherRates(samples).length > 0 ? "failed" : "passed";
    assert.equal(needsMoreRuns(samples) ? "undecided" : kind, expected, runs);
  }
  assert.equal(needsMoreRuns(samplesOf("o", "failedCalls")), false);
});

test("a higher rate fails if its probability on equal servers is at most 1 in 32", () => {
  for (const [etcd, oursMin] of [
    [0, 5],
    [1, 8],
    [2, 10],
    [10, 22],
  ] as const) {
    const fails = (ours: number): boolean => higherRates(samplesOf("o.".repeat(ours) + "e".repeat(etcd))).length > 0;
    assert.deepEqual([fails(oursMin - 1), fails(oursMin)], [false, true], `${oursMin} to ${etcd}`);
  }
});

test("rates are compared over all faults, and for each kind", () => {
  assert.deepEqual(higherRates([...samplesOf("oo.o"), ...samplesOf("oo", "lostLocks", "stall")]), [
    "lostLocks with any fault: etcd-ts did worse in 5 of 6 runs, and etcd in 0",
  ]);
  assert.deepEqual(higherRates([...samplesOf("ooooo"), ...samplesOf("eeeee", "lostLocks", "stall")]), [
    "lostLocks with pause: etcd-ts did worse in 5 of 5 runs, and etcd in 0",
  ]);
});

test("a sample has the differences in both directions, and counts once however many clients it affects", () => {
  const clients = Array.from({ length: 5 }, () => ({ library: "python", members: [0] }) as const);
  const result = (outcome: Partial<Outcome>) => ({
    outcomes: clients.map(() => ({ ...measure({}), ...outcome })),
    stores: [],
    failedMembers: 0,
  });
  const run = { ours: result({ lostLocks: 1 }), etcd: result({ failedCalls: 1, outageMs: 2000 }) };
  const sample = sampleOf({ ...scheduleOf(1), faults: [pause], clients }, run);
  assert.deepEqual([sample.ours, sample.etcd], [clients.map(() => "lostLocks"), clients.map(() => "failedCalls")]);
  assert.deepEqual(higherRates([sample]), []);
});

test("a watch of clientv3 is compared with one on a failed member if its own member restarts", () => {
  const kill: ScheduledFault = { kind: "restart", signal: "SIGKILL", member: 0, ...timing };
  const clients = [[0], [1], [2], [0, 1, 2]].map((members) => ({ library: "clientv3", members }) as const);
  const result = (...delaysMs: number[]) => ({
    outcomes: delaysMs.map((watchDelayMs) => ({ ...measure({}), watchDelayMs })),
    stores: [],
    failedMembers: 0,
  });
  const verdict = (faults: ScheduledFault[], ...pinnedMs: number[]): string => {
    const run = { ours: result(...pinnedMs, 4000), etcd: result(...pinnedMs, 0) };
    return kindOf(differencesOf({ ...scheduleOf(1), faults, clients }, run));
  };
  const other = { ...pause, member: 1 } as const;
  assert.equal(verdict([kill, other], 0, 4000, 0), "passed");
  assert.equal(verdict([kill, other], 4000, 0, 4000), "undecided");
  for (const faults of [[kill], [pause, other]]) assert.equal(verdict(faults, 0, 4000, 0), "undecided");
});

test("a restart uses SIGTERM only if no other member fails", () => {
  const withShutdown = Array.from({ length: 2000 }, (_, i) => scheduleOf(i + 1).faults).filter((faults) =>
    faults.some((fault) => fault.kind === "restart" && fault.signal === "SIGTERM"),
  );
  assert.ok(withShutdown.some((faults) => faults.some(({ kind, member }) => kind === "slow disk" && member === 1)));
  for (const faults of withShutdown)
    assert.equal(new Set(faults.filter(costsVote).map(({ member }) => member)).size, 1);
});

test("the first 30 schedules have every fault and every client at least twice", () => {
  const schedules = Array.from({ length: 30 }, (_, i) => scheduleOf(i + 1));
  const repeated = (names: readonly string[]): number =>
    new Set(names.filter((name, i) => names.indexOf(name) < i)).size;
  const faults = schedules.flatMap((schedule) => schedule.faults);
  assert.equal(repeated(faults.map(({ kind }) => kind)), 10);
  const stalls = faults.filter(({ kind }) => kind === "stall").map(({ durationMs }) => durationMs);
  assert.deepEqual([Math.min(...stalls), Math.max(...stalls)], [500, 30_000]);
  const clients = schedules.flatMap(({ clients, hasPasswords }) =>
    clients.map((client) => `${clientName(client).split(" ")[0]} ${hasPasswords}`),
  );
  // Seven libraries and three proxies, with and without passwords, except for kube-apiserver.
  assert.equal(repeated(clients), 19);
  assert.deepEqual(scheduleOf(30), schedules.at(-1));
});
