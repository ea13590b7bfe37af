/** Tests that a member which cannot serve yet does not attract the calls of clients with several endpoints. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { Cluster, ourCommand, type ClusterMember } from "../../support/index.js";

test("a restarted member completes the HTTP/2 handshake only once it has joined the cluster", async (t) => {
  const cluster = await Cluster.start([ourCommand(), ourCommand()]);
  t.after(() => cluster.stop());
  const [first, second] = cluster.members as [ClusterMember, ClusterMember];
  for (const { member } of cluster.members) await member!.kill();
  await first.relaunch().waitForLog("starting local member");
  const session = connect(`http://127.0.0.1:${first.clientPort}`).on("error", () => {});
  t.after(() => session.destroy());
  const handshake = once(session, "remoteSettings").then(() => "completed");
  assert.equal(await Promise.race([handshake, delay(500, "waiting")]), "waiting");
  second.relaunch();
  await handshake;
  await first.callWithRetry("KV/Range", { key: "YQ==" });
});
