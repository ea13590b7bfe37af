/** The client library's watches and live views, through lost connections, compactions and slow consumers. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { ClosedError, CompactedError, DecodeError, json, type Client } from "../../../src/client/library/index.js";
import { until } from "../../support/index.js";
import { abortOf, faultTest, libraryTest, range, reader } from "./harness.js";

/** Writes `count` revisions with `width` keys each, and returns the first revision. */
async function writeHistory(client: Client, count: number, width: number, value = "v"): Promise<number> {
  let last = 0;
  for (const i of range(count)) {
    const transaction = client.atomic();
    for (const j of range(width)) transaction.put(`w/${j}`, `${i}${value}`);
    last = (await transaction.commit()).revision;
  }
  return last - count + 1;
}

libraryTest(
  "yields one revision at a time, with previous entries, until it is closed or aborted",
  {},
  async ({ admin }) => {
    const numbers = admin.prefix("n/", json<number>());
    const watcher = numbers.watch({ previous: true });
    assert.equal(await watcher.ready, 1);
    await numbers.atomic().put("a", 1).put("b", 2).commit();
    await admin.put("unrelated", "");
    await numbers.delete("a");
    const seen: unknown[] = [];
    for await (const events of watcher) {
      seen.push(events.map((e) => [e.revision, e.type, e.key, e.entry?.value, e.previous?.value]));
      if (watcher.revision === 4) await watcher.close();
    }
    assert.deepEqual(seen, [
      [
        [2, "put", "a", 1, undefined],
        [2, "put", "b", 2, undefined],
      ],
      [[4, "delete", "a", undefined, 1]],
    ]);

    const aborter = new AbortController();
    const next = reader(numbers.watch({ key: "b", from: 1, signal: aborter.signal }));
    assert.equal((await next()).length, 1);
    const waiting = next();
    aborter.abort("stop");
    await assert.rejects(waiting, (reason) => reason === "stop");

    const revision = await admin.put("n/bad", "{");
    await assert.rejects(reader(numbers.watch({ from: revision }))(), { name: "DecodeError", key: "bad", revision });
    await assert.rejects(numbers.live(), DecodeError);
  },
);

faultTest("a watch that is cut at any point has no gap and no duplicate", {}, async (fixture) => {
  const count = 40;
  const first = await writeHistory(fixture.admin, count, 2);
  const { client, proxy } = await fixture.proxied();
  // Each connection lasts a few bytes longer, so the cuts fall before, inside and after `created`, and in the replay.
  let budget = 60;
  proxy.budgetOf = () => (budget += budget < 300 ? 23 : 1500);
  proxy.cut();
  const watcher = client.watch({ prefix: "w/", from: first });
  const next = reader(watcher);
  for (const i of range(2 * count)) {
    if (i >= count) await fixture.admin.atomic().put("w/0", `${i}v`).put("w/1", `${i}v`).commit();
    assert.deepEqual(
      (await next()).map((e) => [e.revision, e.entry?.value]),
      range(2).map(() => [first + i, `${i}v`]),
    );
    if (i >= count && i % 10 === 0) proxy.cut();
  }
  assert.ok(proxy.connections > 12);
});

faultTest("a watch from now that is cut before its first event misses nothing", {}, async (fixture) => {
  const { client, proxy } = await fixture.proxied();
  const watcher = client.watch({ prefix: "w/" });
  await watcher.ready;
  proxy.refuse();
  const revision = await writeHistory(fixture.admin, 1, 1);
  proxy.heal();
  assert.equal((await reader(watcher)())[0]?.revision, revision);
});

libraryTest(
  "streams resume after the token has expired and the connection has dropped",
  { auth: true, flags: ["--auth-token-ttl=1"] },
  async (fixture) => {
    const { admin } = fixture;
    const { client, proxy } = await fixture.proxied();
    const watcher = client.watch({ key: "a" });
    await watcher.ready;
    // There is no event for the expiry of a token, and using the token would extend it.
    await delay(2500);
    proxy.isRecording = true;
    const added = client.watch({ key: "a" });
    await added.ready;
    const session = await client.session({ ttl: 20 });
    await client.put("leased", "", { lease: session });
    await until(() => proxy.recorded.includes("LeaseKeepAlive"), "the keep-alive stream is open");
    proxy.refuse();
    await delay(2500);
    const revision = await admin.put("a", "1");
    proxy.heal();
    for (const each of [watcher, added]) assert.equal((await reader(each)())[0]?.revision, revision);
    await until(async () => (await admin.leases.get(session.id))!.ttl >= 18, "the lease is renewed");
    assert.equal(session.signal.aborted, false);
    assert.ok(proxy.recorded.split("/Authenticate").length > 2, "the token expired twice");
  },
);

faultTest(
  "after a compaction a watch fails with a typed error, and a live view emits the difference",
  {},
  async (fixture) => {
    const { admin } = fixture;
    await admin.atomic().put("same", "1").put("changed", "1").put("deleted", "1").commit();
    const { client, proxy } = await fixture.proxied();
    const [watcher, view] = [client.watch(), await client.live()];
    const changes = reader(view.changes());
    await watcher.ready;
    proxy.refuse();
    await admin.atomic().put("changed", "2").delete("deleted").put("created", "2").put("transient", "").commit();
    await admin.delete("transient");
    const compactRevision = await admin.put("changed", "3");
    await admin.maintenance.compact(compactRevision);
    proxy.heal();
    await assert.rejects(
      reader(watcher)(),
      (e) => e instanceof CompactedError && e.compactRevision === compactRevision,
    );
    const difference = (await changes()).map(({ key, previous, entry }) => [key, previous?.value, entry?.value]).sort();
    assert.deepEqual(difference, [
      ["changed", "1", "3"],
      ["created", undefined, "2"],
      ["deleted", "1", undefined],
    ]);
    assert.deepEqual(
      [Object.fromEntries(view), view.revision],
      [{ same: "1", changed: "3", created: "2" }, compactRevision],
    );

    // The changes of a key are merged until they are read.
    await admin.put("same", "2");
    const revision = await admin.put("same", "3");
    await until(() => view.revision === revision, "the view is current");
    assert.deepEqual(
      (await changes()).map(({ previous, entry }) => [previous?.value, entry?.value]),
      [["1", "3"]],
    );
    const closable = view.changes();
    const waiting = closable[Symbol.asyncIterator]().next();
    await closable.close();
    assert.equal((await waiting).done, true);
    await view.close();
    assert.throws(() => view.get("same"), ClosedError);
  },
);

faultTest(
  "an idle watch advances, so that it can resume after a compaction",
  { flags: ["--watch-progress-notify-interval=200ms"] },
  async (fixture) => {
    const { client, proxy } = await fixture.proxied();
    const watcher = client.watch({ key: "idle" });
    await watcher.ready;
    const next = reader(watcher)();
    const revision = (await writeHistory(fixture.admin, 3, 1)) + 2;
    await until(() => watcher.revision === revision, "the watch advances");
    await fixture.admin.maintenance.compact(revision);
    proxy.cut();
    await fixture.admin.put("idle", "1");
    assert.equal((await next)[0]?.revision, revision + 1);
  },
);

libraryTest(
  "a slow consumer of fragmented responses gets whole revisions, and little is buffered for it",
  { flags: ["--max-request-bytes=400000"] },
  async (fixture) => {
    const { admin } = fixture;
    const { client, proxy } = await fixture.proxied();
    const [slow, fast] = [
      client.watch({ prefix: "w/", previous: true, bufferBytes: 1 << 20 }),
      client.watch({ key: "fast" }),
    ];
    await Promise.all([slow.ready, fast.ready]);
    // With the previous values each revision has 720 kB, so the server fragments a replay in the middle of revisions.
    const count = 60;
    const first = await writeHistory(admin, count, 6, "x".repeat(60_000));
    await admin.put("fast", "1");
    await reader(fast)();
    assert.ok(proxy.bytesFromMember < 10 << 20, `${proxy.bytesFromMember} of 43 MB were transferred`);
    await admin.deleteAll({ prefix: "w/" });
    const next = reader(slow);
    for (const i of range(count))
      assert.deepEqual(
        (await next()).map((e) => [e.revision, e.key]),
        range(6).map((j) => [first + i, `w/${j}`]),
      );
    assert.deepEqual(
      (await next()).map(({ type }) => type),
      Array(6).fill("delete"),
    );
  },
);

libraryTest(
  "streams move to another member when their connection goes silent or their member loses quorum",
  { members: 3 },
  async (fixture) => {
    const { cluster } = fixture;
    const leader = await cluster.leader();
    const [silent, isolated] = cluster.members.filter((member) => member !== leader);
    const proxy = await fixture.proxy(silent);
    const visited: string[] = [];
    const client = await fixture.connect({
      endpoints: [proxy.endpoint, isolated!.endpoint, leader.endpoint],
      keepAlive: { timeoutMs: 1000 },
      onEvent: (event) => event.type === "connected" && visited.push(event.endpoint),
    });
    const writer = await fixture.connect({ endpoints: leader.endpoint });
    const session = await client.session({ ttl: 15 });
    const watcher = client.watch({ key: "a" });
    const next = reader(watcher);
    await watcher.ready;
    const faults = [async () => proxy.silence(), () => cluster.partition(isolated)];
    for (const fault of faults) {
      await fault();
      const revision = await writer.put("a", "");
      assert.equal((await next())[0]?.revision, revision);
    }
    assert.deepEqual([...new Set(visited)], [proxy.endpoint, isolated!.endpoint, leader.endpoint]);
    await until(async () => (await writer.leases.get(session.id))!.ttl >= 14, "the lease is renewed");
    await client.put("b", "", { lease: session });
    await writer.leases.revoke(session.id);
    assert.match(String(await abortOf(session.signal)), /SessionLostError.*revoked/);
  },
);

libraryTest("waitFor() returns once a view includes a write, inside or outside its range", {}, async ({ admin }) => {
  const view = await admin.live({ prefix: "in/" });
  await view.waitFor(await admin.put("in/a", "1"));
  assert.equal(view.get("in/a"), "1");
  await admin.delete("in/a");
  // This watch makes the server ignore progress requests.
  await admin.watch({ from: 1000 }).ready;
  const revision = await admin.put("out", "");
  await view.waitFor(revision);
  assert.deepEqual([view.revision, view.size], [revision, 0]);
  await assert.rejects(view.waitFor(revision + 1, { timeoutMs: 100 }), { name: "UnavailableError" });
  const waiting = assert.rejects(view.waitFor(revision + 1), ClosedError);
  await view.close();
  await waiting;
});
