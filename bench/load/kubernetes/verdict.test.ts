import assert from "node:assert/strict";
import { test } from "node:test";
import { measuredFootprint, unmeasuredFootprint } from "./footprint.js";
import { missesOf, outcomeOf, type Phase, type Trial } from "./limits.js";
import { base, findingsWith, memberWith, phaseWith, syncsWith, trialWith } from "./trial.test-support.js";
import { verdictOf } from "./verdict.js";

const steady = phaseWith("steady");

test("each limit makes a size miss", () => {
  const missed = (trial: Trial): string[] => missesOf(trial).map(({ what }) => what);
  const compacting = (changes: Partial<Phase>): Trial =>
    trialWith(1, {}, { phases: [steady, phaseWith("compaction", changes)] });
  assert.deepEqual(missed(trialWith(1, { writeP99Ms: 100, watchP99Ms: 1000 }, { compactionSeconds: 300 })), []);
  assert.deepEqual(missed(trialWith(1, { writeP99Ms: 101 })), ["write"]);
  assert.deepEqual(missed(trialWith(1, { watchP99Ms: 1001 })), ["watch"]);
  assert.deepEqual(missed(compacting({ writeP99Ms: 1001, watchP99Ms: 1001 })), ["compactingWrite", "watch"]);
  assert.deepEqual(missed(trialWith(1, {}, { compactionSeconds: 301 })), ["compaction"]);
  assert.deepEqual(missed(trialWith(1, { elections: 1 })), ["election"]);
  assert.equal(outcomeOf(trialWith(1, {}, { stop: { kind: "backlog" } })), "missed");
});

test("a failed request, an interrupt, a skipped phase or a failure between sizes leaves no passing verdict", () => {
  const lastTrials = [
    trialWith(1000, {}, { stop: { kind: "error", message: "a request failed: no leader" } }),
    trialWith(1000, {}, { stop: { kind: "interrupt" } }),
    trialWith(1000, {}, { phases: [steady] }),
    trialWith(1000, {}, { compactionSeconds: Number.NaN }),
    trialWith(1000, { writeP99Ms: Number.NaN }),
  ];
  for (const goal of [undefined, 1000]) {
    const runs = lastTrials.map((last) => findingsWith([trialWith(500), last], { goal }));
    for (const findings of [...runs, findingsWith([trialWith(1000)], { goal, failure: "no status" })]) {
      const { isPassed, sentences } = verdictOf(findings);
      assert.equal(isPassed, false);
      assert.match(sentences[0], /^There is no verdict, because the run is incomplete/);
    }
  }
});

test("names only what the measurements show as exhausted", () => {
  const slowDisk = memberWith({ syncs: syncsWith(10) });
  const unread = memberWith({ cpuShare: Number.NaN, thread: null, syncs: { count: 0, sum: 0, buckets: [] } });
  const cases: [changes: Partial<Phase>, roundTripMs: number, exhausted: string[]][] = [
    [{}, 1, []],
    [{ members: [unread] }, 1, []],
    [{ members: [slowDisk, slowDisk, memberWith()] }, 1, ["disk sync"]],
    [{ members: [slowDisk, memberWith(), memberWith()] }, 1, []],
    [{ members: [memberWith({ syncs: syncsWith(1) })] }, 1, []],
    [{ members: [slowDisk], writeP99Ms: 10, watchP99Ms: 2000 }, 1, []],
    [{ members: [memberWith(), memberWith({ thread: { name: "main", share: 0.95 } })] }, 1, ["the main thread"]],
    [{ members: [memberWith({ cpuShare: 0.95 })] }, 1, ["the members' CPU time"]],
    [{}, 120, ["the network"]],
    [{ writeP99Ms: 2000 }, 60, []],
    [{ sendDelayP99Ms: 150 }, 1, ["the load generator"]],
    [{ generatorShare: 0.95 }, 1, ["the load generator"]],
    [{ sharedHostShare: 0.95 }, 1, ["CPU time on the load generator's host"]],
  ];
  for (const [changes, roundTripMs, exhausted] of cases) {
    const trials = [trialWith(500), trialWith(1000, { writeP99Ms: 200, ...changes })];
    const verdict = verdictOf(findingsWith(trials, { roundTripMs }));
    assert.deepEqual(verdict.exhausted, exhausted, JSON.stringify(changes));
    assert.equal(verdict.sentences[0].includes("unknown reason"), exhausted.length === 0);
  }
});

test("a search states the largest size, what ran out, and the needs", () => {
  const members = [memberWith({ syncs: syncsWith(10) })];
  const { isPassed, sentences } = verdictOf(
    findingsWith([trialWith(4000), trialWith(4400, { writeP99Ms: 200, members })]),
  );
  assert.equal(isPassed, true);
  assert.deepEqual(sentences, [
    "The cluster carries 4,000 nodes; at 4,400 nodes, the write p99 exceeded its limit, and disk sync ran out.",
    "For 4,000 nodes, each member needs an estimated quota of 2.9 GiB and 3.4 GiB of memory.",
  ]);
});

test("a miss that the load generator caused is no verdict on the cluster", () => {
  const late = trialWith(1000, { writeP99Ms: 200, sendDelayP99Ms: 190 });
  assert.match(verdictOf(findingsWith([trialWith(500), late])).sentences[0], /carries at least 500 nodes/);
  const { isPassed, sentences } = verdictOf(findingsWith([late], { goal: 1000 }));
  assert.equal(isPassed, false);
  assert.match(sentences[0], /^It is unknown whether the cluster carries 1,000 nodes/);
});

test("a goal passes only if it was run", () => {
  const ceiling = { nodes: 2800, space: "database", isAssumed: false } as const;
  assert.equal(verdictOf(findingsWith([trialWith(1700)], { goal: 1700, ceiling })).isPassed, true);
  const { isPassed, sentences } = verdictOf(findingsWith([trialWith(1700)], { goal: 100_000, ceiling }));
  assert.equal(isPassed, false);
  assert.match(sentences[0], /does not carry 100,000 nodes: the quota runs out first, at an estimated 2,800 nodes/);
  assert.match(sentences[1], /by the measurements at 1,700 nodes, an estimated quota of 71 GiB/);
});

test("says what is unknown", () => {
  const trial = trialWith(500);
  const footprint = measuredFootprint(base, { ...trial, peak: { ...trial.peak, memory: Number.NaN } });
  const ceiling = { nodes: 510, space: "memory", isAssumed: true } as const;
  const { exhausted, sentences } = verdictOf(findingsWith([trial], { footprint, ceiling }));
  assert.deepEqual(exhausted, []);
  assert.match(
    sentences.join(" "),
    /at least 500 nodes; .*memory is unknown\. .*quota of \d+ MiB; its memory is unknown/,
  );
  const nothing = verdictOf({ ...findingsWith([trial]), trials: [], footprint: unmeasuredFootprint(base) });
  assert.equal(nothing.isPassed, false);
  assert.match(nothing.sentences.join(" "), /^No size has passed: the quota leaves too little room.* are unknown/);
});
