/** Table tests of the policy for --leader-priority. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { BidVerdict } from "../../peer/index.js";
import { mayBid, verdictOn, type Bid, type Bidder } from "./priority-policy.js";

test("a member bids only as a voting follower with a priority, after ten election timeouts without a problem", () => {
  const rows: [Partial<Bidder>, boolean][] = [
    [{}, true],
    [{ priority: 0 }, false],
    [{ isVotingFollower: false }, false],
    [{ fitFor: 9.9 }, false],
  ];
  for (const [change, expected] of rows)
    assert.equal(mayBid({ priority: 1, isVotingFollower: true, fitFor: 10, ...change }), expected);
});

test("the leader's verdict on a bid", () => {
  const bid: Bid = {
    priority: 2,
    leaderPriority: 1,
    highestPriority: 2,
    isCaughtUp: true,
    isBusy: false,
    ledFor: 10,
    wasChosen: false,
    attemptAges: [],
  };
  const rows: [string, Partial<Bid>, BidVerdict][] = [
    ["a higher priority", {}, "accepted"],
    ["an equal priority", { leaderPriority: 2 }, "outranked"],
    ["a lower priority", { leaderPriority: 3 }, "outranked"],
    ["a better bid", { highestPriority: 3 }, "outranked"],
    ["a recent election", { ledFor: 9.9 }, "new-leader"],
    ["a recent transfer", { wasChosen: true, ledFor: 59.9 }, "new-leader"],
    ["an old transfer", { wasChosen: true, ledFor: 60 }, "accepted"],
    ["a recent failed attempt", { ledFor: 1000, attemptAges: [39] }, "backing-off"],
    ["an older failed attempt", { ledFor: 1000, attemptAges: [40] }, "accepted"],
    ["leadership has come back", { ledFor: 39, attemptAges: [1000] }, "backing-off"],
    ["it has come back twice", { ledFor: 159, attemptAges: [2000, 1000] }, "backing-off"],
    ["it came back twice, a while ago", { ledFor: 160, attemptAges: [2000, 1000] }, "accepted"],
    ["forgotten attempts", { attemptAges: [5000, 3600] }, "accepted"],
    ["other work in progress", { isBusy: true }, "busy"],
    ["a bidder that is behind", { isCaughtUp: false }, "not-ready"],
  ];
  for (const [title, change, expected] of rows) assert.equal(verdictOn({ ...bid, ...change }), expected, title);
});
