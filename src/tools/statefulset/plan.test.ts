import assert from "node:assert/strict";
import { test } from "node:test";
import { nextHistory, nextStep, type Observation, type Pod } from "./plan.js";

/**
 * Plans for a cluster that has one letter per ordinal: V is a ready voter, K the leader, v a voter that has started but
 * is not ready, x a voter whose container fails, l a learner, n a running pod that is no member, and - no pod or member.
 */
function plan(
  size: number,
  letters: string,
  {
    isOutdated = true,
    isAvailable = true,
    ...rest
  }: Partial<Observation> & { isOutdated?: boolean; isAvailable?: boolean } = {},
): string {
  const all = letters.split("").map((letter, i) => ({ letter, name: String(i) }));
  const members = all
    .filter(({ letter }) => !"n-".includes(letter))
    .map(({ letter, name }) => ({ id: BigInt(name), pod: name, isLearner: letter === "l" }));
  const ready = new Map(
    all
      .filter(({ letter }) => "VK".includes(letter))
      .map(({ letter, name }) => [name, { isLeader: letter === "K", memberCount: members.length, history: [] }]),
  );
  const pods = all
    .slice(0, size)
    .filter(({ letter }) => letter !== "-")
    .map(({ letter, name }): Pod => ({
      name,
      uid: name,
      isOutdated,
      isRunning: letter !== "x",
      hasStarted: !"xn".includes(letter),
    }));
  const wanted = all.slice(0, size).map(({ name }) => name);
  const step = nextStep({ wanted, ready, members, ...rest }, pods, isAvailable);
  if (step === null || step.kind === "wait") return step?.kind ?? "done";
  return `${step.kind} ${typeof step.pod === "string" ? step.pod : step.pod.name}`;
}

const current = { isOutdated: false };

test("a rollout restarts a ready member only while all are ready", () => {
  assert.equal(plan(3, "VVV"), "evict 2");
  assert.equal(plan(1, "V"), "evict 0");
  assert.equal(plan(3, "VVV", { isAvailable: false }), "wait");
  assert.equal(plan(3, "VVV", current), "done");
  assert.equal(plan(3, "xVV"), "delete 0");
  assert.equal(plan(3, "xVV", current), "wait");
  assert.equal(plan(3, "xxx", { members: null }), "delete 2");
  assert.equal(plan(3, "Vvv"), "wait");
});

test("a rollout counts the voters that have no pod, also without the member list", () => {
  assert.equal(plan(3, "VVVxx", { members: null }), "wait");
  const outside = (isLearner: boolean) => [
    { id: 0n, pod: "0", isLearner: false },
    { id: 9n, pod: null, isLearner },
  ];
  assert.equal(plan(1, "V", { members: outside(false) }), "wait");
  assert.equal(plan(1, "V", { members: outside(true) }), "evict 0");
});

test("a started pod is not taken for the sole member because no probe has succeeded", () => {
  assert.equal(plan(1, "VVV", { ready: new Map(), members: null }), "wait");
  assert.equal(plan(1, "x", { members: null }), "delete 0");
});

test("a cluster grows by one learner at a time, once all pods run", () => {
  assert.equal(plan(5, "VVVnn", current), "add 3");
  assert.equal(plan(5, "VVVVn", current), "add 4");
  for (const letters of ["VVVln", "xVVnn", "VVVn-"]) assert.equal(plan(5, letters, current), "wait");
});

test("a cluster shrinks by its learners and failed members first, and by no leader", () => {
  assert.equal(plan(3, "xVVxV"), "remove 3");
  assert.equal(plan(3, "VVVlV"), "remove 3");
  assert.equal(plan(1, "VVK"), "transfer 2");
  assert.equal(plan(3, "xxVVV", current), "wait");
  assert.equal(plan(1, "lVV", current), "wait");
});

test("in no state of five pods does a step cost the quorum", () => {
  const count = (letters: string, pattern: RegExp): number => letters.match(pattern)?.length ?? 0;
  let states = [""];
  for (let i = 0; i < 5; i++) states = states.flatMap((prefix) => "Vvxln-".split("").map((letter) => prefix + letter));
  // A member that is not ready may or may not vote.
  for (const voting of [/V/g, /[Vv]/g]) {
    const hasQuorum = (letters: string): boolean => count(letters, voting) > count(letters, /[Vvx]/g) / 2;
    for (const letters of states.filter(hasQuorum))
      for (const size of [1, 3, 5]) {
        const [kind, ordinal] = plan(size, letters).split(" ");
        const at = Number(ordinal);
        if (ordinal === undefined || !"Vvx".includes(letters[at]!)) continue;
        if (kind !== "remove" && count(letters, /[Vvx]/g) === 1) continue;
        const after = letters.slice(0, at) + (kind === "remove" ? "-" : "x") + letters.slice(at + 1);
        assert.ok(hasQuorum(after), `${letters} for ${size} members: ${kind} ${ordinal}`);
      }
  }
});

test("a recorded history is refined, but never replaced", () => {
  const ready = (...histories: string[][]) =>
    new Map(histories.map((history, i) => [`pod-${i}`, { isLeader: false, memberCount: 3, history }]));
  assert.equal(nextHistory("", ready()), "");
  assert.equal(nextHistory("", ready([])), "any");
  assert.equal(nextHistory("any", ready([], ["a", "b"], ["b", "c"])), "a,b");
  assert.equal(nextHistory("a,b", ready([])), "a,b");
  assert.throws(() => nextHistory("a,b", ready(["c"])), /pod-0 serves another cluster/);
  assert.throws(() => nextHistory("", ready(["a"], ["c"])), /pod-1 serves another cluster/);
});
