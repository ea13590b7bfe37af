import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng } from "../platform/base/index.js";
import { emptyConfState } from "../proto/index.js";
import { Configuration, noSlot } from "./configuration.js";

test("a quorum is a majority of every set of voters (§4.3)", () => {
  const prng = new SeededPrng(1);
  const ids = [1n, 2n, 3n, 10n, 20n, 2n ** 63n];
  for (let run = 0; run < 2000; run++) {
    const voters = ids.filter(() => prng.below(2) === 0);
    const votersOutgoing = run % 2 === 0 ? [] : ids.filter(() => prng.below(2) === 0);
    const learners = ids.filter((id) => !voters.includes(id) && !votersOutgoing.includes(id));
    const configuration = new Configuration({ ...emptyConfState, voters, votersOutgoing, learners });
    assert.deepEqual(configuration.members, ids);
    const values = ids.map(() => prng.below(5));
    const hasMajority = (set: bigint[], value: number): boolean =>
      set.filter((id) => values[ids.indexOf(id)]! >= value).length > set.length / 2;
    const expected = [4, 3, 2, 1].find(
      (value) => hasMajority(voters, value) && (votersOutgoing.length === 0 || hasMajority(votersOutgoing, value)),
    );
    assert.equal(configuration.quorumValue(values), expected ?? 0);
  }
});

test("voters of both sets have a rank, which skips the leader and learners", () => {
  const state = { ...emptyConfState, voters: [3n, 5n], votersOutgoing: [1n, 3n], learners: [2n] };
  const configuration = new Configuration(state);
  assert.deepEqual(configuration.voters, [1n, 3n, 5n]);
  assert.equal(configuration.rankOf(5n, 3n), 1);
  assert.equal(configuration.rankOf(3n, 1n), 0);
  assert.equal(configuration.isVoter(2n), false);
  assert.equal(configuration.slotOf(4n), noSlot);
});
