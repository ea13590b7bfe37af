/** Checks that the store which a round has left survives every way in which it is copied or reloaded. */
import assert from "node:assert/strict";
import { isUtf8 } from "node:buffer";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { encodeRangeRequest, FieldCursor } from "../../../src/proto/index.js";
import { asMember, etcdutl, ours, succeed } from "../../e2e/data-dir/harness.js";
import {
  callOn,
  GrpcClient,
  Member,
  optionsWithFixedIds,
  readMetric,
  assertEventually,
  until,
} from "../../support/index.js";
import type { Cluster, ClusterMember, Json } from "../../support/index.js";
import { listOf } from "./session.js";

type Contents = Readonly<Record<string, Json>>;

/**
 * Calls a method whose response is a list, and returns its encoded items, with one character per byte. They are not
 * decoded, because etcd 3.6 accepts names that are not UTF-8.
 */
async function authList(client: GrpcClient, method: string, name?: string): Promise<string[]> {
  // The name has the number and the wire type of a range's key.
  const request = encodeRangeRequest({ key: Buffer.from(name ?? "", "latin1") });
  const { status, message, messages } = await client.unary(`/etcdserverpb.Auth/${method}`, request);
  assert.equal(status, 0, message);
  const [bytes, cursor, items] = [Buffer.from(messages[0]!), new FieldCursor(), [] as string[]];
  for (cursor.reset(bytes, 0, bytes.length); cursor.next();)
    if (cursor.tag >>> 3 === 2) items.push(bytes.toString("latin1", cursor.start, cursor.end));
  return items;
}

/** Omits the names that are not UTF-8. etcd lists only some of them, and etcd-ts lists them after U+FFFD. */
const validNames = (names: readonly string[]): string[] =>
  names.filter((name) => isUtf8(Buffer.from(name, "latin1")) && !/^\xef\xbf\xbd./s.test(name));

/** Returns the hash of the keys' history, and all users, roles and lease TTLs. */
export async function contentsOf(port: number): Promise<Contents> {
  const client = new GrpcClient(port);
  try {
    // The first call is linearizable, so the member has applied every write when it responds.
    const { header } = await callOn(client, "Auth/AuthStatus", {});
    const users = validNames(await authList(client, "UserList"));
    const roles = validNames(await authList(client, "RoleList"));
    // After a compaction at revision 0, a request without a revision gets that compaction's cached hash, as on etcd.
    const revision = (header as Contents)["revision"]!;
    const { hash = 0, compact_revision: compacted = 0 } = await callOn(client, "Maintenance/HashKV", { revision });
    const { leases } = await callOn(client, "Lease/LeaseLeases", {});
    const details: Json[] = [];
    for (const name of users) details.push(await authList(client, "UserGet", name));
    for (const name of roles) details.push(await authList(client, "RoleGet", name));
    // Each server chooses its own ID for a lease that was requested without one.
    const ttls: string[] = [];
    for (const lease of listOf(leases))
      ttls.push(String((await callOn(client, "Lease/LeaseTimeToLive", lease))["grantedTTL"]));
    return { revision, compacted, hash, users, roles, details, ttls: ttls.toSorted() };
  } finally {
    client.close();
  }
}

/** Shows two values from shortly before their first difference. A whole value can be megabytes long. */
function firstDifference(actual: Json | undefined, expected: Json | undefined): string {
  const [a, b] = [JSON.stringify(actual), JSON.stringify(expected)];
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  return [a, b].map((text) => text.slice(Math.max(0, at - 50), at + 150)).join(" instead of ");
}

export function assertEqualContents(actual: Contents, expected: Contents, when: string): void {
  const differences = Object.keys(expected)
    .filter((part) => !isDeepStrictEqual(actual[part], expected[part]))
    .map((part) => `${part}: ${firstDifference(actual[part], expected[part])}`);
  assert.ok(differences.length === 0, `the contents differ ${when}:\n${differences.join("\n")}`);
}

/** Waits until the backup that `leader` makes holds every write so far. */
export async function waitForBackup(leader: ClusterMember): Promise<void> {
  const nowSeconds = Date.now() / 1000;
  const isStored = async (): Promise<boolean> =>
    (await readMetric(leader.clientPort, "etcd_backup_restorable_timestamp_seconds")) > nowSeconds;
  await until(isStored, "the backup is current");
}

interface SurvivalOptions {
  readonly cluster: Cluster;
  /** The etcd-ts member that leads the cluster and makes the backup. */
  readonly leader: ClusterMember;
  readonly backupDir: string;
  /** The command that starts etcd. */
  readonly etcd: readonly string[];
}

/** Runs a backup replay, a restart, a conversion in both directions, and snapshot transfers in all three formats. */
export async function checkSurvival({ cluster, leader, backupDir, etcd }: SurvivalOptions): Promise<void> {
  const expected = await contentsOf(leader.clientPort);
  const checkContents = async (port: number, after: string): Promise<void> =>
    assertEqualContents(await contentsOf(port), expected, `after ${after}`);
  const check = async (changed: ClusterMember, after: string): Promise<void> => {
    await cluster.leader();
    await changed.callWithRetry("Auth/AuthStatus");
    await checkContents(changed.clientPort, after);
    await waitForEqualStores(cluster, after);
  };
  await check(leader, "the round");

  await waitForBackup(leader);
  const dataDir = join(backupDir, "..", "restored");
  await succeed(etcdutl, "snapshot", "restore", backupDir, `--data-dir=${dataDir}`, ...asMember);
  const restored = await Member.start(await optionsWithFixedIds(ours, dataDir));
  cluster.onStop(() => restored.signal("SIGKILL"));
  await checkContents(restored.port, "a backup replay");
  await restored.kill();

  await leader.call("Maintenance/Defragment");
  await leader.member!.kill();
  await leader.relaunch().ready();
  await check(leader, "a defragmentation and a restart");

  const joinFromSnapshot = async (command: readonly string[], from: ClusterMember, what: string): Promise<void> => {
    await cluster.moveLeader(from);
    // etcd updates its applied index only with the first entry after a snapshot. If the snapshot is beyond entry 5,000,
    // it rejects its own startup request until then. Listing the alarms appends an entry.
    const entries = setInterval(() => void from.call("Maintenance/Alarm").catch(() => {}), 500);
    const added = await cluster.add(command).finally(() => clearInterval(entries));
    await added.member!.waitForLog("received and saved database snapshot");
    await check(added, what);
  };
  await joinFromSnapshot(ours, leader, "a snapshot between etcd-ts members");
  await joinFromSnapshot(etcd, leader, "a snapshot for etcd");

  await leader.member!.stop();
  await succeed(etcdutl, "convert", "--to=etcd", `--data-dir=${leader.dataDir}`);
  await leader.launch(etcd, `${leader.name}=${leader.peerUrl}`).ready();
  await check(leader, "a conversion to etcd");
  const other = cluster.members.find((each) => each !== leader)!;
  if (other.member!.options.command === etcd) await joinFromSnapshot(ours, other, "a snapshot from etcd");

  await leader.member!.stop();
  await leader.launch(ours, `${leader.name}=${leader.peerUrl}`).ready();
  await check(leader, "a conversion from etcd");
}

/** Waits until all members have the same Hash, which covers every bucket byte for byte. */
async function waitForEqualStores({ members }: Cluster, after: string): Promise<void> {
  let hashes: readonly Json[] = [];
  const areEqual = async (): Promise<boolean> => {
    hashes = await Promise.all(members.map(async (each) => (await storeHashOf(each)) ?? 0));
    return new Set(hashes).size === 1;
  };
  await assertEventually(areEqual, () => `equal hashes after ${after}: ${JSON.stringify(hashes)}`);
}

const storeHashOf = async (member: ClusterMember): Promise<Json | undefined> =>
  (await member.callWithRetry("Maintenance/Hash"))["hash"];
