import assert from "node:assert/strict";
import { test } from "node:test";
import type { MaintenanceReport } from "../../peer/index.js";
import {
  copyPaceFor,
  decideDefragmentation,
  decideDisarm,
  isDefragmentationDue,
  regrowthsAfter,
  retryDelayMs,
  type ClusterSurvey,
  type LocalState,
  type MemberView,
} from "./maintenance-policy.js";

const quotaBytes = 2000e6;

const isDue = (...args: Parameters<typeof stateOf>): boolean => isDefragmentationDue(stateOf(...args));

function stateOf(totalMb: number, inUseMb: number, more: Partial<LocalState> = {}): LocalState {
  const inUseBytes = inUseMb * 1e6;
  const sizes = { totalBytes: totalMb * 1e6, inUseBytes, quotaBytes, isCompacting: false, hasCompacted: false };
  const quiet = { isDiskLow: false, hasNoSpaceAlarm: false, sinceAttemptMs: Infinity, failures: 0 };
  return { ...sizes, ...quiet, regrowths: 0, ...more };
}

function member(id: bigint, changes: Partial<MaintenanceReport> = {}, view: Partial<MemberView> = {}): MemberView {
  const flags = { isDiskLow: false, isEnabled: true, isDue: false, isActive: false };
  const report = { memberId: id, leaderId: 1n, appliedIndex: 9000, totalBytes: 1e6, quotaBytes, ...flags, ...changes };
  return { id, name: `m${id}`, isLearner: false, report, size: report, ...view };
}

function survey(localId: bigint, members: readonly MemberView[], more: Partial<ClusterSurvey> = {}): ClusterSurvey {
  return { localId, leaderId: 1n, commitIndex: 9000, isCorrupt: false, members, ...more };
}

const unreachable = { report: "unreachable", size: null } as const;

test("a defragmentation is due at half of the file, and earlier when space is short", () => {
  assert.deepEqual([isDue(1000, 500), isDue(1000, 510), isDue(100, 1)], [true, false, false]);
  assert.deepEqual([isDue(1700, 1500), isDue(1700, 1600)], [true, false]);
  assert.equal(isDue(1700, 1600, { hasNoSpaceAlarm: true }), true);
  assert.equal(isDue(1000, 800, { hasNoSpaceAlarm: true }), false, "the alarm is another member's");
  assert.equal(isDue(100, 80, { isDiskLow: true }), true);
  assert.equal(isDue(1700, 1500, { quotaBytes: -1 }), false);
});

test("a member that keeps NOSPACE active defragments after a compaction, even without free pages", () => {
  const stuck = { hasNoSpaceAlarm: true, hasCompacted: true };
  assert.equal(isDue(1900, 1900, stuck), true);
  assert.equal(isDue(1700, 1700, stuck), false);
  for (const change of [{ hasCompacted: false }, { hasNoSpaceAlarm: false }, { sinceAttemptMs: 0 }])
    assert.equal(isDue(1900, 1900, { ...stuck, ...change }), false);
});

test("the copy is gentle unless space is short", () => {
  const roomy = { totalBytes: 1000e6, quotaBytes, isDiskLow: false };
  const states = [roomy, { ...roomy, totalBytes: 1700e6 }, { ...roomy, isDiskLow: true }];
  assert.deepEqual(states.map(copyPaceFor), ["gentle", "normal", "normal"]);
});

test("a defragmentation waits for a compaction, for its pause, and longer after each failure", () => {
  assert.equal(isDue(1900, 100, { isCompacting: true }), false);
  assert.deepEqual(
    [3_599_000, 3_600_000].map((sinceAttemptMs) => isDue(1000, 1, { sinceAttemptMs })),
    [false, true],
  );
  assert.deepEqual(
    [29_000, 30_000].map((sinceAttemptMs) => isDue(1900, 1, { sinceAttemptMs })),
    [false, true],
  );
  assert.deepEqual(
    [1, 2].map((failures) => isDue(1900, 1, { sinceAttemptMs: 60_000, failures })),
    [true, false],
  );
  assert.deepEqual([1, 2, 3, 5000].map(retryDelayMs), [60_000, 120_000, 240_000, 3_600_000]);
});

test("followers defragment in the order of their IDs, and the leader last", () => {
  const turns = (due: readonly bigint[]): bigint[] => {
    const members = [1n, 2n, 3n].map((id) => member(id, { isDue: due.includes(id) }));
    return due.filter((id) => decideDefragmentation(survey(id, members)).kind === "proceed");
  };
  assert.deepEqual([turns([1n, 2n, 3n]), turns([1n, 3n]), turns([1n])], [[2n], [3n], [1n]]);
  assert.equal(decideDefragmentation(survey(1n, [member(1n, { isDue: true, isActive: true })])).kind, "proceed");
});

test("an active member keeps its turn when it becomes the leader", () => {
  const members = [member(2n, { leaderId: 2n, isActive: true }), member(3n, { leaderId: 2n, isDue: true })];
  assert.equal(decideDefragmentation(survey(3n, members, { leaderId: 2n })).kind, "wait");
});

test("an unhealthy cluster blocks both actions", () => {
  const cases: readonly (readonly [ClusterSurvey, string])[] = [
    [survey(1n, [member(1n)], { isCorrupt: true }), "a CORRUPT alarm is active"],
    [survey(1n, [member(1n)], { leaderId: 0n }), "there is no leader"],
    [survey(1n, [member(1n), member(2n, {}, unreachable)]), "member m2 is unreachable"],
    [survey(1n, [member(1n), member(2n, { leaderId: 0n })]), "member m2 does not follow the same leader"],
    [survey(1n, [member(1n), member(2n, { appliedIndex: 1 })]), "member m2 is lagging"],
  ];
  for (const [state, reason] of cases)
    for (const decide of [decideDefragmentation, decideDisarm])
      assert.deepEqual(decide(state), { kind: "blocked", reason });
});

test("a learner that is down delays the disarm, but not a defragmentation", () => {
  const state = survey(1n, [member(1n), member(2n, {}, { ...unreachable, isLearner: true })]);
  assert.deepEqual([decideDefragmentation(state).kind, decideDisarm(state).kind], ["proceed", "blocked"]);
});

test("NOSPACE is disarmed only if every member is known to be safely below its own quota", () => {
  const withPeer = (peer: MemberView): string => decideDisarm(survey(1n, [member(1n), peer])).kind;
  const etcd = (size: MemberView["size"]): MemberView => member(2n, {}, { report: "unsupported", size });
  assert.equal(withPeer(member(2n, { totalBytes: 1800e6 })), "proceed");
  assert.equal(withPeer(member(2n, { totalBytes: 1801e6, isEnabled: false })), "blocked");
  assert.equal(withPeer(member(2n, { quotaBytes: 1e6 })), "blocked");
  assert.equal(withPeer(member(2n, { isDiskLow: true })), "blocked");
  assert.equal(withPeer(member(2n, { isActive: true })), "wait");
  assert.equal(withPeer(etcd(null)), "blocked");
  assert.equal(withPeer(etcd({ totalBytes: 1900e6, quotaBytes })), "blocked");
  assert.equal(withPeer(etcd({ totalBytes: 1900e6, quotaBytes: -1 })), "proceed");
});

test("exactly one member disarms, even if the leader has the flag off", () => {
  const members = [member(1n, { isEnabled: false }), member(2n, {}, { isLearner: true }), member(3n), member(4n)];
  assert.deepEqual(
    [2n, 3n, 4n].filter((id) => decideDisarm(survey(id, members)).kind === "proceed"),
    [3n],
  );
});

test("a file that keeps growing back is defragmented less and less often, unless writes have stopped", () => {
  const pauses: number[] = [];
  let regrowths = regrowthsAfter(stateOf(1700, 1000));
  for (let sinceAttemptMs = 0; pauses.length < 6; sinceAttemptMs += 1000) {
    const local = stateOf(1700, 1000, { sinceAttemptMs, regrowths });
    if (!isDefragmentationDue(local)) continue;
    pauses.push(sinceAttemptMs / 1000);
    [regrowths, sinceAttemptMs] = [regrowthsAfter(local), 0];
  }
  assert.deepEqual(pauses, [30, 120, 480, 1920, 3600, 3600]);
  assert.equal(isDue(1700, 1000, { regrowths, sinceAttemptMs: 30_000, hasNoSpaceAlarm: true }), true);
  assert.equal(regrowthsAfter(stateOf(1700, 1000, { regrowths, sinceAttemptMs: 7_200_000 })), 0);
});
