/** The client library's sessions, locks and other recipes. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import {
  ClosedError,
  DecodeError,
  json,
  OutcomeUnknownError,
  SessionLostError,
} from "../../../src/client/library/index.js";
import { startEtcd } from "../../../src/testing/index.js";
import { etcdTest, clientv3Program, ourBinaries, until } from "../../support/index.js";
import {
  abortOf,
  etcdctlTest,
  faultTest,
  libraryTest,
  longTtl,
  range,
  reader,
  track,
  type Fixture,
} from "./harness.js";

function blockEventLoop(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** Runs etcdctl. etcd's uses clientv3's concurrency package for `lock` and `elect`. */
function etcdctl({ t, programs, cluster }: Fixture, ...args: string[]) {
  const child = spawn(programs.etcdctl, args, { env: { PATH: process.env["PATH"], ...cluster.env } });
  t.after(() => child.kill("SIGKILL"));
  const run = { output: "", interrupt: () => child.kill("SIGINT") };
  child.stdout.on("data", (chunk: Buffer) => (run.output += chunk.toString()));
  return run;
}

libraryTest(
  "a session is reported lost within its TTL of the last acknowledged renewal being sent",
  {},
  async (fixture) => {
    const { client, proxy } = await fixture.proxied();
    const session = await client.session({ ttl: 3 });
    proxy.isRecording = true;
    await until(() => proxy.recorded.includes("LeaseKeepAlive"), "a renewal is sent");
    // Renewals still reach the server, so only the client's own clock can end the session.
    proxy.loseResponseTo("");
    proxy.budgetOf = () => 1;
    // Timers fire in the order of their due times, however late they are.
    const wasLostInTime = new Promise((resolve) => setTimeout(() => resolve(isLost), 3000));
    let isLost = false;
    session.signal.addEventListener("abort", () => (isLost = true));
    assert.equal(await wasLostInTime, true);
    assert.ok(session.signal.reason instanceof SessionLostError);
  },
);

libraryTest("a late acknowledgment does not extend a session beyond the TTL from its request", {}, async (fixture) => {
  const { client, proxy } = await fixture.proxied();
  const session = await client.session({ ttl: 6 });
  const deliver = await proxy.holdResponsesTo("LeaseKeepAlive");
  // The extra 10 ms cover the rounding of timers.
  const wasLostInTime = delay(6010).then(() => session.signal.aborted);
  // This is short enough that the client does not give up on the stream.
  await delay(300);
  deliver();
  proxy.silence();
  assert.equal(await wasLostInTime, true);
});

libraryTest(
  "a holder that stalls past its TTL sees the loss at once, and the fence rejects its write",
  {},
  async (fixture) => {
    const [stalled, other] = [await fixture.connect(), await fixture.connect()];
    const session = await stalled.session({ ttl: 3 });
    const lock = await session.lock("job");
    assert.equal((await stalled.atomic().check(lock).put("owner", "stalled").commit()).ok, true);
    const waiting = (await other.session(longTtl)).lock("job");
    await fixture.untilCount("job/", 2);
    blockEventLoop(3000);
    assert.ok(lock.signal.reason instanceof SessionLostError);
    assert.ok(session.signal.aborted);
    const successor = await waiting;
    assert.ok(successor.fence > lock.fence);
    assert.equal((await other.atomic().check(successor).put("owner", "other").commit()).ok, true);
    assert.equal((await stalled.atomic().check(lock).put("owner", "stalled").commit()).ok, false);
    assert.equal((await stalled.atomic().check({ key: lock.key, fence: lock.fence }).commit()).ok, false);
    assert.equal((await other.get("owner"))?.value, "other");
    await assert.rejects(session.lock("job"), SessionLostError);
  },
);

libraryTest(
  "a lock is granted in order of arrival, also within one session, and skips waiters that leave",
  {},
  async (fixture) => {
    const { admin, cluster } = fixture;
    const [session, doomed] = [await admin.session(longTtl), await admin.session(longTtl)];
    const holder = await session.lock("l");
    assert.equal(await session.tryLock("l"), undefined);
    const aborter = new AbortController();
    const waiters = [];
    for (const [by, signal] of [[session], [session, aborter.signal], [doomed], [session]] as const) {
      waiters.push(track(by.lock("l", { signal })));
      await fixture.untilCount("l/", waiters.length + 1);
    }
    aborter.abort("no longer");
    await assert.rejects(waiters[1]!.promise, (reason) => reason === "no longer");
    await cluster.expireLease(doomed);
    await assert.rejects(waiters[2]!.promise, SessionLostError);
    await fixture.untilCount("l/", 3);
    assert.deepEqual([waiters[0]!.isSettled, waiters[3]!.isSettled], [false, false]);
    await holder.close();
    assert.ok(holder.signal.reason instanceof ClosedError);
    const second = await waiters[0]!.promise;
    assert.equal(waiters[3]!.isSettled, false);
    await admin.delete(second.key);
    assert.ok((await abortOf(second.signal)) instanceof SessionLostError);
    await (await waiters[3]!.promise).close();
    assert.notEqual(await session.tryLock("l"), undefined);
    await session.close();
    assert.equal(await admin.count({ prefix: "l/" }), 0);
  },
);

faultTest("a lost or delayed lock request leaves no orphan key", {}, async (fixture) => {
  const { admin } = fixture;
  const { client, proxy } = await fixture.proxied();
  const session = await client.session(longTtl);

  proxy.loseResponseTo("lost/");
  const acquiring = session.lock("lost");
  await fixture.untilCount("lost/", 1);
  proxy.cut();
  const lock = await acquiring;
  assert.deepEqual(
    (await admin.keys({ prefix: "lost/" }).toArray()).map((k) => k.createRevision),
    [lock.fence],
  );
  proxy.loseResponseTo(lock.key);
  const releasing = lock.close();
  await fixture.untilCount("lost/", 0);
  proxy.cut();
  await releasing;

  const aborter = new AbortController();
  proxy.loseResponseTo("aborted/");
  const aborted = session.lock("aborted", { signal: aborter.signal });
  await fixture.untilCount("aborted/", 1);
  aborter.abort();
  await assert.rejects(aborted, { name: "AbortError" });
  proxy.cut();
  await fixture.untilCount("aborted/", 0);

  // The first request arrives only after its retry has acquired and released the lock.
  const delayed = proxy.delayRequest("late/");
  await (await session.lock("late")).close();
  const watcher = admin.watch({ prefix: "late/" });
  await watcher.ready;
  (await delayed)();
  const next = reader(watcher);
  assert.deepEqual([(await next())[0]?.type, (await next())[0]?.type], ["put", "delete"]);
  assert.equal(session.signal.aborted, false);
});

etcdctlTest(
  "there are never two holders, with cut connections and etcdctl as a competitor",
  async (fixture) => {
    const { admin, programs, cluster } = fixture;
    const { client, proxy } = await fixture.proxied();
    const sessions = await Promise.all(range(3).map(() => client.session(longTtl)));
    const env = { PATH: process.env["PATH"], ...cluster.env };
    const rounds = 5;
    // Each holder writes "in" and then "out". Overlapping holders would break the alternation.
    const script = `"$0" put turn in && "$0" put turn out`;
    const external = async (): Promise<void> => {
      const child = spawn(programs.etcdctl, ["lock", "l", "--", "sh", "-c", script, programs.etcdctl], {
        env,
        stdio: "ignore",
      });
      assert.deepEqual(await once(child, "exit"), [0, null]);
    };
    const contenders = sessions.map((session) => async (): Promise<void> => {
      await using _ = await session.lock("l");
      await admin.put("turn", "in");
      proxy.cut();
      await admin.put("turn", "out");
    });
    const all = [external, external, ...contenders];
    await Promise.all(
      all.map(async (contend) => {
        for (const _ of range(rounds)) await contend();
      }),
    );
    const next = reader(admin.watch({ key: "turn", from: 1 }));
    for (const i of range(2 * rounds * all.length))
      assert.equal((await next())[0]?.entry?.value, i % 2 === 0 ? "in" : "out");
    assert.equal(await admin.count({ prefix: "l/" }), 0);
  },
  faultTest,
);

etcdctlTest("an election is shared with etcdctl elect", async (fixture) => {
  const { admin } = fixture;
  const observed = reader(admin.observeLeader("e"));
  assert.equal(await observed(), undefined);
  const external = etcdctl(fixture, "elect", "e", "theirs");
  assert.equal((await observed())?.value, "theirs");
  const session = await admin.session(longTtl);
  const campaign = track(session.campaign("e", "ours"));
  await fixture.untilCount("e/", 2);
  await until(() => external.output.includes("theirs"), "etcdctl leads");
  assert.equal(campaign.isSettled, false);
  external.interrupt();
  const leadership = await campaign.promise;
  assert.deepEqual(await observed(), { value: "ours", fence: leadership.fence });
  await leadership.proclaim("changed");
  assert.equal((await observed())?.value, "changed");
  assert.equal((await admin.leader("e"))?.value, "changed");
  const listener = etcdctl(fixture, "elect", "--listen", "e");
  await until(() => listener.output.includes("changed"), "etcdctl sees the leader");
  await leadership.close();
  assert.equal(await observed(), undefined);

  assert.equal(await session.lead("e", async () => (await admin.leader("e"))?.value, { value: "task" }), "task");
  assert.equal(await admin.leader("e"), undefined);
  const interrupted = session.lead("e", async (signal) => {
    await fixture.cluster.expireLease(session);
    await abortOf(signal);
  });
  await assert.rejects(interrupted, SessionLostError);
});

libraryTest("readers share a lock, and a waiting writer holds back later readers", {}, async (fixture) => {
  const session = await fixture.admin.session(longTtl);
  const readers = [await session.readLock("rw"), await session.readLock("rw")];
  const writer = track(session.lock("rw"));
  await fixture.untilCount("rw/", 3);
  const lateReader = track(session.readLock("rw"));
  await readers[1]!.close();
  await fixture.untilCount("rw/", 3);
  assert.deepEqual([writer.isSettled, lateReader.isSettled], [false, false]);
  await readers[0]!.close();
  const written = await writer.promise;
  await fixture.admin.get("rw");
  assert.equal(lateReader.isSettled, false);
  await written.close();
  await lateReader.promise;
});

libraryTest("barriers hold waiters back, and a double barrier can be reused", {}, async (fixture) => {
  const { admin } = fixture;
  const session = await admin.session(longTtl);
  const gate = admin.barrier("gate");
  await assert.rejects(gate.hold({ lease: Promise.resolve() as never }), /the awaited session/);
  await gate.wait();
  assert.deepEqual([await gate.hold({ lease: session }), await gate.hold()], [true, false]);
  const waiting = track(gate.wait());
  await assert.rejects(gate.wait({ signal: AbortSignal.timeout(100) }), { name: "TimeoutError" });
  assert.equal(waiting.isSettled, false);
  await gate.release();
  await waiting.promise;

  const log: string[] = [];
  const participate = async (): Promise<void> => {
    for (const round of range(3)) {
      log.push(`${round} arrives`);
      const participant = await session.enterBarrier("phase", 3);
      log.push(`${round} works`);
      await participant.leave();
    }
  };
  await Promise.all(range(3).map(participate));
  assert.deepEqual(log, log.toSorted());
});

faultTest("a queue delivers in order, and again if a consumer fails or its response is lost", {}, async (fixture) => {
  const { admin, cluster } = fixture;
  const queue = admin.prefix("", json<number>()).queue("q");
  const [session, doomed] = [await admin.session(longTtl), await admin.session(longTtl)];
  const waiting = queue.take(doomed);
  for (const i of range(12)) await queue.push(i);
  const [abandoned, returned] = [await waiting, await queue.take(session)];
  assert.deepEqual([abandoned.value, returned.value], [0, 1]);
  await returned.close();
  await cluster.expireLease(doomed);
  assert.ok((await abortOf(abandoned.signal)) instanceof SessionLostError);
  assert.equal(await queue.size(), 12);
  await assert.rejects(abandoned.complete(), SessionLostError);

  const { client, proxy } = await fixture.proxied();
  const remote = await client.session(longTtl);
  proxy.loseResponseTo((await admin.keys({ prefix: "q/items/", sortBy: "createRevision" }).toArray())[0]!.key);
  const taking = client.prefix("", json<number>()).queue("q").take(remote);
  await fixture.untilCount("q/claims/", 1);
  proxy.cut();
  const again = await taking;
  assert.deepEqual([again.value, again.deliveries], [0, 2]);
  const { signal } = again;
  await client.watch({ key: "ready" }).ready;
  // The first attempt never arrives.
  void proxy.delayRequest("q/items/");
  await again.complete();
  assert.ok(signal.reason instanceof ClosedError);

  const consume = async (): Promise<number> => {
    await using item = await queue.take(session);
    await item.complete();
    return item.value;
  };
  assert.deepEqual(
    (await Promise.all(range(11).map(consume))).sort((a, b) => a - b),
    range(12).slice(1),
  );
  assert.equal(await admin.count({ prefix: "q/" }), 0);
});

libraryTest(
  "discovery follows registrations, and ignores other keys",
  { seed: { "svc/junk": "{" } },
  async ({ admin, cluster }) => {
    const [old, restarted] = [await admin.session(longTtl), await admin.session(longTtl)];
    const view = await admin.discover("svc");
    const changes = reader(view.changes());
    const stale = await old.register("svc", { addr: "a:1" });
    await changes();
    await restarted.register("svc", { addr: "a:1", metadata: { zone: "z" } });
    await stale.close();
    await changes();
    assert.deepEqual([...view], [["a:1", { addr: "a:1", metadata: { zone: "z" } }]]);
    assert.equal((await admin.get("svc/a:1"))?.value, '{"Op":0,"Addr":"a:1","Metadata":{"zone":"z"}}');
    const displaced = await old.register("svc", { addr: "a:1" });
    await changes();
    await restarted.register("svc", { addr: "a:1" });
    await changes();
    await cluster.expireLease(restarted);
    assert.ok((await abortOf(displaced.signal)) instanceof SessionLostError);
    await changes();
    assert.equal(view.size, 0);
  },
);

etcdTest("registrations are shared with clientv3's endpoints package", async () => {
  const probe = await clientv3Program();
  await using server = await startEtcd({ program: ourBinaries.etcd });
  await (await server.client.session(longTtl)).register("svc", { addr: "js:1", metadata: { zone: "z" } });
  const { stdout } = await promisify(execFile)(probe!, ["naming", server.endpoints[0]!]);
  assert.equal(stdout, "map[svc/js:1:{js:1 map[zone:z]}] <nil>\n<nil>\n");
  assert.deepEqual((await server.client.discover("svc")).get("go:1"), { addr: "go:1" });
});

libraryTest(
  "a lock request that exceeds the quota leaves no key",
  { flags: ["--quota-backend-bytes=300000"] },
  async ({ admin }) => {
    const session = await admin.session(longTtl);
    await until(
      () =>
        session.campaign(`e${performance.now()}`, "x".repeat(50_000)).then(
          (won) => won.close().then(() => false),
          () => true,
        ),
      "the quota is exceeded",
    );
    await until(async () => (await admin.count()) === 0, "no key is left");
  },
);

libraryTest(
  "a failed job returns after its delay, and an unconfirmed completion is not undone",
  {},
  async (fixture) => {
    const { admin, cluster } = fixture;
    const { client, proxy } = await fixture.proxied();
    const [queue, first, second] = [client.queue("q"), await client.session(longTtl), await client.session(longTtl)];
    for (const value of ["fails", "next"]) await queue.push(value);
    const failed = await queue.take(first);
    await failed.retryAfter(500);
    await failed.close();
    await first.close();
    const [delayed] = await admin.list({ prefix: "q/claims/" }).toArray();
    assert.equal((await admin.leases.get(delayed!.lease!))?.grantedTtl, 500);
    const next = await queue.take(second);
    await cluster.expireLease(delayed!.lease!);
    const again = await queue.take(second);
    assert.deepEqual([next.value, again.value, again.deliveries], ["next", "fails", 2]);

    proxy.loseResponseTo("q/items/");
    const completing = next.complete();
    await fixture.untilCount("q/items/", 1);
    proxy.cut();
    await completing;
    const aborter = new AbortController();
    void proxy.delayRequest("q/items/").then(() => aborter.abort());
    await assert.rejects(again.complete({ signal: aborter.signal }), OutcomeUnknownError);
    await again.close();
    assert.equal(await queue.size(), 0);
  },
);

libraryTest("a semaphore admits waiters in order as any holder leaves, and fences transact()", {}, async (fixture) => {
  const { admin } = fixture;
  const session = await admin.session(longTtl);
  await assert.rejects(session.semaphore("s", 0), RangeError);
  const [first, second] = [await session.semaphore("s", 2), await session.semaphore("s", 2)];
  const third = track(session.semaphore("s", 2));
  await fixture.untilCount("s/", 3);
  const fourth = track(session.semaphore("s", 2));
  await fixture.untilCount("s/", 4);
  let runs = 0;
  const append = (): Promise<void> =>
    admin.transact(async (keys) => {
      keys.check(first);
      keys.put("log", `${await keys.get("log")}+`);
      if (++runs === 1) await admin.put("log", "conflict");
    });
  await append();
  assert.equal(third.isSettled, false);
  await first.close();
  const permit = await third.promise;
  await assert.rejects(append(), SessionLostError);
  await assert.rejects(
    admin.transact((keys) => keys.check(first)),
    SessionLostError,
  );
  assert.deepEqual([(await admin.get("log"))?.value, fourth.isSettled], ["conflict+", false]);
  await permit.close();
  await fourth.promise;
  assert.equal(second.signal.aborted, false);
});

libraryTest(
  "the keys of recipes do not break the views, lists and watchers of a JSON keyspace",
  {},
  async ({ admin }) => {
    const users = admin.prefix("users/", json<number>());
    const [view, session, next] = [await users.live(), await users.session(longTtl), reader(users.watch({ from: 1 }))];
    await (await session.lock("ada")).close();
    await session.campaign("boss", "not JSON");
    await users.put("eve", 1);
    assert.equal((await next())[0]?.key, "eve");
    for (const sortBy of ["key", "createRevision"] as const)
      assert.deepEqual(
        (await users.list({ sortBy, limit: 1 }).toArray()).map(({ key }) => key),
        ["eve"],
      );
    await users.queue("q").push(2);
    await users.queue("q").take(session);
    await view.waitFor(await admin.put("elsewhere", ""));
    for (const each of [view, await users.live()]) assert.deepEqual([...each.values()], [1, 2]);
    await admin.put("users/bad", "", { lease: session });
    await assert.rejects(users.list().toArray(), DecodeError);
  },
);
