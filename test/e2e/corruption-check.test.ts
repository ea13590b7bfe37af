/**
 * Runs a single member with etcd's corruption checks enabled. It must start, run the checks, log the same lines as
 * etcd, and raise no alarm.
 */
import assert from "node:assert/strict";
import { base64, callOn, freePorts, GrpcClient, Member, temporaryDir, testWithBoth } from "../support/index.js";

const options = [
  "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
  "--corrupt-check-time=100ms",
  "--compact-hash-check-time=100ms",
];
const lines = [
  "enabled corruption checking",
  "starting initial corruption check",
  "initial corruption checking passed; no corruption",
  "finished peer corruption check",
  "starting compact hash check",
  "finished compaction hash check",
];

testWithBoth("a restarted single member runs its corruption checks and raises no alarm", async (_, { etcd }) => {
  const command = [etcd];
  const dir = await temporaryDir();
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const start = (): Promise<Member> =>
    Member.start({ command, dataDir: dir.path, clientPort, peerPort, flags: options });
  let member = await start();
  try {
    assert.ok(!member.log.some((line) => line.includes("initial corruption check")), "there is nothing to check");
    await member.stop();
    member = await start();
    const client = new GrpcClient(clientPort);
    for (const value of ["a", "b"]) await callOn(client, "KV/Put", { key: base64("k"), value: base64(value) });
    await callOn(client, "KV/Compact", { revision: "2", physical: true });
    for (const line of lines) await member.waitForLog(line);
    assert.deepEqual((await callOn(client, "Maintenance/Alarm", {}))["alarms"] ?? [], []);
    client.close();
  } finally {
    await member.kill();
    await dir.remove();
  }
});
