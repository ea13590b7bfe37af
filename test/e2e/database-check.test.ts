/** Tests that a member with a large database serves before it has read its records, and verifies them in the background. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { open, readFile } from "node:fs/promises";
import { join } from "node:path";
import {
  callAt,
  clusterStarter,
  ourCommand,
  stableLeaderFlags,
  test,
  until,
  type ClusterMember,
} from "../support/index.js";

const ours = ourCommand();
const startCluster = clusterStarter();
/** Makes the background check stop after its first record. */
const stalledCheck = ["--compaction-batch-limit=1", "--compaction-sleep-interval=1h"];
const victim = "value to corrupt";

const databaseOf = (member: ClusterMember): string => join(member.member!.options.dataDir, "member", "snap", "db");
const hasLogged = (member: ClusterMember, text: string): boolean =>
  member.member!.log.some((line) => line.includes(text));
const get = (member: ClusterMember, key: string): Promise<unknown> =>
  callAt(member.clientPort, "KV/Range", { key: btoa(key), serializable: true });

/** Writes the victim on pages of its own, between other values. Returns the last revision. */
async function fill(member: ClusterMember, megabytes: number): Promise<string> {
  await member.put("first", "intact");
  await member.put("victim", victim.padEnd(10_000));
  const value = "v".repeat(1 << 20);
  for (let i = 0; i < megabytes; i++) await member.put(`filler/${i}`, value);
  // Whether a database is large depends on its reported size, which lags behind the writes.
  const sizeOf = async (): Promise<number> => Number((await member.call("Maintenance/Status", {}))["dbSizeInUse"]);
  await until(async () => (await sizeOf()) >= megabytes << 20, "the size includes the values");
  return member.put("last", "intact");
}

async function corruptVictim(member: ClusterMember): Promise<void> {
  const path = databaseOf(member);
  let at = -1;
  await until(async () => (at = (await readFile(path)).indexOf(victim)) >= 0, "the victim is in the file");
  const file = await open(path, "r+");
  await file.write("V", at);
  await file.close();
}

test("a large member serves before its records are verified, never serves a corrupt one, and is repaired", async () => {
  const cluster = await startCluster([ours, ours], stableLeaderFlags);
  const [member, peer] = cluster.members as [ClusterMember, ClusterMember];
  const all = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  const revision = await fill(member, 260);
  await callAt(member.clientPort, "KV/Compact", { revision, physical: true });
  await member.member!.kill();
  await corruptVictim(member);

  // A compaction to the current revision has left a usable checkpoint, so this start reads no value.
  const quick = member.launch(ours, all, "new", stalledCheck);
  await quick.ready();
  assert.ok(hasLogged(member, "loaded the key index from its checkpoint"));
  await get(member, "last");
  await quick.stopCleanly();

  const reading = member.launch(ours, all, "new", stalledCheck);
  await reading.ready();
  await assert.rejects(get(member, "victim"));
  await reading.exited;
  assert.ok(hasLogged(member, "fails its checksum"));

  await member.launch(ours, all).ready();
  assert.ok(hasLogged(member, "fetched a snapshot from a peer"));
  assert.equal(new Set(await cluster.hashes(await peer.put("after", "repair"))).size, 1);
  await member.member!.stopCleanly();

  const checking = member.launch(ours, all);
  await until(() => hasLogged(member, "verified all records of the database"), "the check ends");
  assert.equal(existsSync(`${databaseOf(member)}.unverified`), false);
  await checking.stopCleanly();
  await corruptVictim(member);
  await member.launch(ours, all).exited;
  assert.ok(hasLogged(member, "fails its checksum"));
  assert.ok(existsSync(`${databaseOf(member)}.unverified`));
});

test("a running member finds corruption in a value that no client reads", async () => {
  const cluster = await startCluster([ours], ["--backend-check-interval=50ms"]);
  const [member] = cluster.members as [ClusterMember];
  await fill(member, 1);
  await until(() => hasLogged(member, "verified all records of the database"), "a check ends");
  await corruptVictim(member);
  await member.member!.exited;
  assert.ok(hasLogged(member, "fails its checksum"));
});

test("a member exits instead of sending a corrupt record to a peer that needs its database", async () => {
  const cluster = await startCluster([ours, ours], stableLeaderFlags);
  const [member, peer] = cluster.members as [ClusterMember, ClusterMember];
  await fill(peer, 1);
  await peer.member!.stopCleanly();
  for (const each of [member, peer]) await corruptVictim(each);
  const all = cluster.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  const repairing = peer.launch(ours, all);
  await member.member!.exited;
  assert.ok(hasLogged(member, "fails its checksum"));
  await repairing.exited;
  assert.ok(hasLogged(peer, "no peer provided a snapshot"));
});
