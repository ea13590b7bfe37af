/** The client library across replaced members and restored clusters, and its use of streams and of the event loop. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { rm, writeFile } from "node:fs/promises";
import { promisify } from "node:util";
import { ClusterRestoredError, connect, SessionLostError } from "../../../src/client/library/index.js";
import { Cluster, hangMs, testWithBoth, until } from "../../support/index.js";
import { abortOf, faultTest, libraryTest, longTtl, reader } from "./harness.js";

const run = promisify(execFile);

testWithBoth("the client follows when all members are replaced", async (t, programs) => {
  const cluster = await Cluster.start([[programs.etcd]], ["--strict-reconfig-check=false", "--unsafe-no-fsync"]);
  t.after(() => cluster.stop());
  const [original] = cluster.members;
  const endpoints = `127.0.0.1:${original!.clientPort}`;
  await using etcd = await connect({ endpoints, syncIntervalMs: 50, timeoutMs: hangMs });
  const session = await etcd.session(longTtl);
  const watcher = etcd.watch({ key: "a" });
  await watcher.ready;
  const replacement = await cluster.add([programs.etcd]);
  await until(
    () => etcd.endpoints.includes(`http://127.0.0.1:${replacement.clientPort}`),
    "the client knows the new member",
  );
  await cluster.moveLeader(replacement);
  await cluster.remove(original!);
  await until(() => etcd.endpoints.length === 2, "the client has dropped the URL of the old member");
  const revision = await etcd.put("a", "1", { lease: session });
  assert.equal((await reader(watcher)())[0]?.revision, revision);
});

for (const keepsClusterId of [true, false]) {
  faultTest(
    `a restore to an older revision is reported (${keepsClusterId ? "same" : "new"} cluster ID)`,
    { seed: { a: "old" }, auth: true },
    async (fixture) => {
      const { admin, cluster, programs } = fixture;
      const { dataDir, name } = cluster.members[0]!;
      const [peerUrl] = (await admin.cluster.members())[0]!.peerUrls;
      const [endpoint] = cluster.endpoints as [string];
      const { clusterId } = await admin.maintenance.status(endpoint);
      await writeFile(`${dataDir}.db`, admin.maintenance.snapshot());
      await admin.close();

      const reports: Error[] = [];
      const { client, proxy } = await fixture.proxied({
        onEvent: (event) => event.type === "restored" && reports.push(event.error),
      });
      await client.atomic().put("a", "new").put("b", "new").commit();
      const [watcher, view, session] = [client.watch(), await client.live(), await client.session(longTtl)];
      await watcher.ready;
      proxy.refuse();
      await cluster.kill();
      await rm(dataDir, { recursive: true });
      const identity = [
        `--name=${name}`,
        `--initial-cluster=${name}=${peerUrl}`,
        `--initial-advertise-peer-urls=${peerUrl}`,
      ];
      const token = keepsClusterId ? [] : ["--initial-cluster-token=other"];
      await run(programs.etcdutl, [
        "snapshot",
        "restore",
        `${dataDir}.db`,
        `--data-dir=${dataDir}`,
        ...identity,
        ...token,
      ]);
      await cluster.restart();
      const fresh = await fixture.connect();
      assert.equal((await fresh.maintenance.status(endpoint)).clusterId === clusterId, keepsClusterId);
      // A new ID reveals the restore even if the revision has caught up.
      if (!keepsClusterId) for (const value of ["x", "y", "old"]) await fresh.put("a", value);
      proxy.heal();

      await assert.rejects(reader(watcher)(), ClusterRestoredError);
      assert.ok((await abortOf(session.signal)) instanceof SessionLostError);
      await until(() => !view.has("b"), "the view reloads");
      assert.deepEqual([...view], [["a", "old"]]);
      await client.put("c", "1");
      await until(() => view.has("c"), "the view continues");
      assert.equal(reports.length, 1);
    },
  );
}

const manyStreams = `
  const { connect } = await import(process.argv[1]);
  const etcd = await connect({ endpoints: process.argv[2], timeoutMs: 300000 });
  const keys = Array.from({ length: 10000 }, (_, i) => "k" + i);
  const watchers = keys.map((key) => etcd.watch({ key }));
  await Promise.all(watchers.map((watcher) => watcher.ready));
  const sessions = [];
  while (sessions.length < keys.length)
    sessions.push(...(await Promise.all(keys.slice(0, 500).map(() => etcd.session({ ttl: 21 })))));
  await etcd.put("k9999", "last");
  for await (const [event] of watchers.at(-1)) if (event.entry.value === "last") break;
  // The remaining TTL increases when the lease is renewed.
  for (let last = Infinity, ttl; (ttl = (await etcd.leases.get(sessions.at(-1).id)).ttl) <= last; last = ttl)
    await new Promise((resolve) => setTimeout(resolve, 200));
  console.log(sessions.filter((session) => !session.signal.aborted).length);
  await etcd.close();
`;

libraryTest("10,000 watches and leases share two streams, and the process exits after close()", {}, async (fixture) => {
  const proxy = await fixture.proxy();
  proxy.isRecording = true;
  const library = new URL("../../../library/client.js", import.meta.url).href;
  const { stdout, stderr } = await run(process.execPath, [
    "--input-type=module",
    "-e",
    manyStreams,
    library,
    proxy.endpoint,
  ]);
  assert.deepEqual([stdout, stderr], ["10000\n", ""]);
  // A stall of a busy machine may replace a stream.
  for (const method of ["/Watch", "/LeaseKeepAlive"])
    assert.ok([1, 2, 3, 4].includes(proxy.recorded.split(method).length - 1), method);
});
