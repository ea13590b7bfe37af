/**
 * Repeatedly kills a member with SIGKILL at random moments under concurrent load, on one data directory. After each
 * restart, every acknowledged write must be present at its revision, none may be applied twice, and HashKV must equal
 * that of a model that applied the same history. Concurrent watchers must receive every event in their range exactly
 * once and in order, across all kills.
 * SEED=<n> replays a run, and ROUNDS=<n> sets the number of kills in the extended test.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import {
  chooseSeed,
  extendedTest,
  freePorts,
  Member,
  ourCommand,
  Prng,
  temporaryDir,
  test,
  type MemberOptions,
  isLongRun,
} from "../support/index.js";
import { checkRound } from "./crash-check.js";
import { Load } from "./crash-load.js";
import { CrashWatcher, type WatchOptions } from "./crash-watch.js";
import { History } from "./history.js";

const command = ourCommand();
const basicRounds = 8;
const extendedRounds = Number(process.env["ROUNDS"] ?? (isLongRun() ? 50 : 12));

/** Starts a member. Sometimes first launches it and kills it during startup. */
const restart = async (options: MemberOptions, prng: Prng): Promise<Member> => {
  if (prng.oneIn(5)) {
    const doomed = Member.launch(options);
    // A fixed delay is intended here: it picks a random moment during startup.
    await Promise.race([delay(prng.below(600)), doomed.exited]);
    await doomed.kill();
  }
  return Member.start(options);
};

/**
 * Kills the member under load, once the load's target number of writes has been acknowledged. Sometimes stops the load
 * first, so that the kill interrupts the member's background work instead.
 */
const loadAndKill = async (member: Member, load: Load, prng: Prng): Promise<void> => {
  const running = load.run();
  await Promise.race([load.reached, running]);
  if (prng.oneIn(5)) {
    load.stop();
    await running;
    await delay(prng.below(300));
  }
  await member.kill();
  await running;
};

/** Watchers that persist across all rounds. */
const persistentWatches: readonly WatchOptions[] = [
  { key: "\0", end: "\0", start: 1 },
  { key: "shared/", end: "shared0", start: 0, fragment: true, progressNotify: true },
  { key: "shared/7", start: 1 },
  { key: "shared/1", end: "shared/3", start: 1, noPut: true },
];

/**
 * Maximum number of revisions that most new watchers replay. Replaying the whole history every round would dominate the
 * test's run time.
 */
const pastRevisions = 500;

/** Returns the persistent watchers plus a new one that starts at a random past revision. */
const watchersOf = (watchers: readonly CrashWatcher[], history: History, prng: Prng): CrashWatcher[] => [
  ...watchers,
  new CrashWatcher({
    key: "shared/",
    end: "unique0",
    start: prng.between(prng.oneIn(10) ? 1 : Math.max(1, history.revision - pastRevisions), history.revision),
    fragment: prng.oneIn(2),
  }),
];

/** Lets the watchers catch up and checks their events against the history. Returns the number of events. */
const checkWatchers = async (watchers: readonly CrashWatcher[], port: number, history: History): Promise<number> => {
  let events = 0;
  for (const watcher of watchers) watcher.open(port);
  await Promise.all(watchers.map((watcher) => watcher.settle(history.revision)));
  for (const watcher of watchers) {
    watcher.close();
    events += watcher.check(history);
  }
  return events;
};

async function killUnderLoad(t: TestContext, rounds: number): Promise<void> {
  const seed = chooseSeed();
  process.stdout.write(`crash: SEED=${seed}\n`);
  const prng = new Prng(seed);
  const dir = await temporaryDir();
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const options: MemberOptions = { command, dataDir: join(dir.path, "data"), clientPort, peerPort };
  const history = new History();
  const totals = { acknowledged: 0, revisions: 0, keptUnknown: 0, lostUnknown: 0, watched: 0 };
  const persistentWatchers = persistentWatches.map((options) => new CrashWatcher(options));
  let member = await Member.start(options);
  try {
    for (let round = 0; round < rounds; round++) {
      const killAt = prng.pick([1, prng.between(2, 60), prng.between(60, 300), prng.between(300, 1200)]);
      const writersPerConnection = prng.pick([1, 4, 16]);
      const load = new Load(
        { port: clientPort, seed, round, connections: 4, writersPerConnection, reachAt: killAt },
        history.revision,
      );
      const watchers = watchersOf(persistentWatchers, history, prng);
      for (const watcher of watchers) watcher.open(clientPort);
      await loadAndKill(member, load, prng);
      for (const watcher of watchers) watcher.close();
      assert.ok(
        load.acknowledged >= killAt,
        `round ${round}: only ${load.acknowledged} of ${killAt} were acknowledged`,
      );
      member = await restart(options, prng);
      const result = await checkRound(clientPort, load.writes, history).catch((error: unknown) => {
        throw new Error(`SEED=${seed}, round ${round}, killed after ${killAt} acknowledgements`, { cause: error });
      });
      for (const [name, count] of Object.entries(result)) totals[name as keyof typeof totals] += count;
      totals.watched += await checkWatchers(watchers, clientPort, history).catch((error: unknown) => {
        throw new Error(`SEED=${seed}, round ${round}: watch check failed`, { cause: error });
      });
    }
    await member.stop();
    member = await Member.start(options);
    await checkRound(clientPort, [], history);
    assert.ok(totals.acknowledged >= rounds, "the load made progress");
  } finally {
    t.diagnostic(`${rounds} rounds, ${JSON.stringify(totals)}, revision ${history.revision}`);
    await member.kill();
    await dir.remove();
  }
}

const title = "SIGKILLs under load lose no write and apply none twice";
test(`${basicRounds} ${title}`, (t) => killUnderLoad(t, basicRounds));
extendedTest(`${extendedRounds} ${title}`, (t) => killUnderLoad(t, extendedRounds));
