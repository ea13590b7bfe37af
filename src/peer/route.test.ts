/** Tests the paths that a leader and a follower agree on while directed links between members fail. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { message } from "./messages.test-support.js";
import { Route, type Path } from "./route.js";

const heartbeatMs = 100;
const silenceMs = 500;

/** Member 1 leads, and member 2 follows. Members 3 and 4 can relay. */
class Pair {
  /** The broken links, such as "12" for that from member 1 to member 2. */
  cuts: string[] = [];
  #now = 0;
  readonly #leader = new Route({ silenceMs, candidates: () => [3n, 4n], nowMs: () => this.#now });
  readonly #follower = new Route({ silenceMs, candidates: () => [3n, 4n], nowMs: () => this.#now });

  #works(from: number, to: number, path: Path): boolean {
    const links = path === null ? [`${from}${to}`] : [`${from}${path}`, `${path}${to}`];
    return !links.some((link) => this.cuts.includes(link));
  }

  /** Exchanges heartbeats for so long, and returns the distinct pairs of paths that the two members chose. */
  run(milliseconds: number): string[] {
    const chosen = new Set<string>();
    for (const end = this.#now + milliseconds; this.#now < end; this.#now += heartbeatMs) {
      for (const path of this.#leader.heartbeatPaths()) if (this.#works(1, 2, path)) this.#deliverHeartbeat(path);
      chosen.add(`${this.#leader.path ?? "direct"} ${this.#follower.path ?? "direct"}`);
    }
    return [...chosen];
  }

  #deliverHeartbeat(path: Path): void {
    const link = { isBroken: this.#leader.isLinkBroken, session: 1, expectedNumber: 0 };
    this.#follower.received(message("heartbeat", { from: 1n, to: 2n, link }), path);
    const response = message("heartbeatResponse", { from: 2n, to: 1n });
    for (const back of this.#follower.responsePaths())
      if (this.#works(2, 1, back)) this.#leader.received(response, back);
  }
}

for (const [cuts, relay] of [
  [["12", "21"], 3],
  [["12"], 3],
  [["21"], 3],
  [["12", "21", "32"], 4],
  [["12", "21", "23"], 4],
  [["21", "31"], 4],
] as const) {
  test(`with the links ${cuts.join(", ")} broken, both members use relay ${relay} until the links are repaired`, () => {
    const pair = new Pair();
    assert.deepEqual(pair.run(1000), ["direct direct"]);
    pair.cuts = [...cuts];
    assert.deepEqual(pair.run(silenceMs), ["direct direct"]);
    pair.run(silenceMs + 3 * heartbeatMs);
    assert.deepEqual(pair.run(10_000), [`${relay} ${relay}`]);
    pair.cuts = [];
    pair.run(heartbeatMs);
    assert.deepEqual(pair.run(10_000), ["direct direct"]);
  });
}

test("both members move to another relay when theirs fails", () => {
  const pair = new Pair();
  pair.cuts = ["12", "21"];
  assert.equal(pair.run(2000).at(-1), "3 3");
  pair.cuts.push("13", "31", "23", "32");
  pair.run(silenceMs + 2 * heartbeatMs);
  assert.deepEqual(pair.run(10_000), ["4 4"]);
});

test("the leader chooses no relay for a follower that is down", () => {
  const pair = new Pair();
  pair.cuts = ["12", "32", "42"];
  assert.deepEqual(pair.run(10_000), ["direct direct"]);
});

test("a follower whose snapshot has failed on the broken link counts again once it can make progress", () => {
  const response = (term = 2) => message("heartbeatResponse", { from: 2n, to: 1n, term });
  const afterFailure = (silentMs: number): Route => {
    let now = 0;
    const route = new Route({ silenceMs, candidates: () => [3n], nowMs: () => now });
    route.heartbeatPaths();
    now += silentMs;
    route.heartbeatPaths();
    route.snapshotFailed(2);
    return route;
  };
  assert.ok(afterFailure(heartbeatMs).admits(response(), 3n), "the link works");
  const stranded = afterFailure(2 * silenceMs);
  assert.deepEqual([stranded.admits(response(), 3n), stranded.admits(response(3), 3n)], [false, true]);
  for (const [progress, path] of [
    [response(), null],
    [message("acknowledgment", { from: 2n, to: 1n, term: 2 }), 3n],
  ] as const) {
    const route = afterFailure(2 * silenceMs);
    assert.deepEqual([route.admits(progress, path), route.admits(response(), 3n)], [true, true]);
  }
});
