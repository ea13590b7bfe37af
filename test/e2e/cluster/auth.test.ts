/**
 * Tests authentication in clusters. In a mixed cluster, etcd-ts and etcd members handle random auth changes and calls,
 * and must authorize them from the same state. Afterwards all must hold the same keys, users and roles, byte for byte.
 * SEED=<n> replays a run, and OPERATIONS=<n> sets the number of calls.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { BoltFile } from "../../../src/storage/bolt/index.js";
import { type AuthCall, AuthCalls } from "../../conformance/auth-calls.js";
import {
  base64,
  callAt,
  chooseSeed,
  Cluster,
  decodeMessage,
  encodeMessage,
  etcdTest,
  FaultyNetwork,
  GrpcClient,
  ourCommand,
  Prng,
  rpcTypes,
  stableLeaderFlags,
  temporaryDir,
  test,
  until,
  type ClusterMember,
  type JsonObject,
} from "../../support/index.js";

const operations = Number(process.env["OPERATIONS"] ?? 400);
const checksumBytes = 32;

interface Reply {
  readonly status: number;
  readonly text: string;
  readonly messages: readonly JsonObject[];
}

async function call(client: GrpcClient, token: string | undefined, path: string, request: JsonObject): Promise<Reply> {
  const [service = "", method = ""] = path.split("/");
  const types = rpcTypes(`etcdserverpb.${service}`, method);
  const message = encodeMessage(types.request, request);
  const reply = await client.unary(`/etcdserverpb.${path}`, message, token === undefined ? {} : { token });
  const messages = reply.messages.map((bytes) => decodeMessage(types.response, bytes).plain);
  return { status: reply.status, text: reply.message, messages };
}

async function logIn(client: GrpcClient, name: string): Promise<string | undefined> {
  const { messages } = await call(client, undefined, "Auth/Authenticate", { name, password: "one" });
  return messages[0] && String(messages[0]["token"]);
}

async function logInAt({ clientPort }: ClusterMember, name: string): Promise<{ token: string }> {
  const { token } = await callAt(clientPort, "Auth/Authenticate", { name, password: "one" });
  return { token: String(token) };
}

/** Returns the auth buckets (state, users and roles) of a member's snapshot. */
async function authBuckets(client: GrpcClient, token: string | undefined, file: string): Promise<unknown> {
  const { messages } = await call(client, token, "Maintenance/Snapshot", {});
  const bytes = Buffer.concat(messages.map(({ blob }) => Buffer.from(String(blob ?? ""), "base64")));
  writeFileSync(file, bytes);
  const bolt = BoltFile.open(file, bytes.length - checksumBytes);
  const buckets = ["auth", "authUsers", "authRoles"].map((name) =>
    [...bolt.entries(bolt.bucket(name)!)].map(({ key, value }) => [base64(key), base64(value)]),
  );
  bolt.close();
  return buckets;
}

etcdTest("a mixed cluster authorizes consistently, and its members stay identical", async (t, { etcd }) => {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  const cluster = await Cluster.start([[etcd], ourCommand(), ourCommand()], ["--bcrypt-cost=4", ...stableLeaderFlags]);
  const dir = await temporaryDir();
  const clients = cluster.members.map(({ clientPort }: ClusterMember) => new GrpcClient(clientPort));
  t.after(async () => {
    for (const client of clients) client.close();
    await cluster.stop();
    await dir.remove();
  });
  const [first] = clients as [GrpcClient, GrpcClient, GrpcClient];
  for (const [path, request] of [
    ["Auth/UserAdd", { name: "root", password: "one" }],
    ["Auth/UserGrantRole", { user: "root", role: "root" }],
    ["Auth/AuthEnable", {}],
  ] as const)
    assert.equal((await call(first, undefined, path, request)).status, 0, path);

  const calls = new AuthCalls(prng);
  const isUsable = ({ method, request }: AuthCall): boolean =>
    !["AuthDisable", "Watch", "Defragment", "Snapshot", "Downgrade"].includes(method) &&
    !(request["name"] === "root" && method === "UserChangePassword");
  // A token issued by one member is valid on all of them.
  let root = await logIn(first, "root");
  for (let step = 0; step < operations; step++) {
    const next = calls.next();
    if (!isUsable(next)) continue;
    const user = next.by === null ? undefined : next.by === "root" ? root : await logIn(prng.pick(clients), next.by);
    const { status, text } = await call(prng.pick(clients), user, `${next.service}/${next.method}`, next.request);
    if (status === 0) calls.accepted(next);
    if (text === "etcdserver: invalid auth token" && next.by === "root") root = await logIn(first, "root");
  }

  root = await logIn(first, "root");
  const hashes: JsonObject[] = [];
  const authStates: unknown[] = [];
  for (const [i, client] of clients.entries()) {
    // A linearizable read returns only after that member has applied everything that is committed.
    assert.equal((await call(client, root, "KV/Range", { key: base64("a") })).status, 0);
    const { messages } = await call(client, root, "Maintenance/HashKV", {});
    const { header: _, ...hash } = messages[0]!;
    hashes.push(hash);
    authStates.push(await authBuckets(client, root, join(dir.path, `${i}.db`)));
  }
  for (const i of [1, 2]) {
    assert.deepEqual(hashes[i], hashes[0], `SEED=${seed}: keys of member ${i}`);
    assert.deepEqual(authStates[i], authStates[0], `SEED=${seed}: users and roles of member ${i}`);
  }
});

etcdTest(
  "a grant narrows a large role on etcd members too, and is reported if etcd proposed it",
  async (t, { etcd }) => {
    const cluster = await Cluster.start([[etcd], ourCommand()], stableLeaderFlags);
    t.after(() => cluster.stop());
    const [theirs, ours] = cluster.members as [ClusterMember, ClusterMember];
    const long = { key: base64("m"), range_end: base64("o") };
    const grant = (at: ClusterMember, name: string, permType: number, range: JsonObject): Promise<unknown> =>
      at.call("Auth/RoleGrantPermission", { name, perm: { permType, ...range } });
    for (const role of ["large", "shrunk", "reported"]) {
      await ours.callWithRetry("Auth/RoleAdd", { name: role });
      await grant(ours, role, 2, long);
      // The 13th entry makes etcd swap the two that start at "m".
      for (const key of ["m", ...Array.from({ length: 10 }, (_, i) => `z${i}`), "y"])
        await grant(ours, role, 0, { key: base64(key) });
    }
    await ours.call("Auth/RoleRevokePermission", { role: "shrunk", key: base64("y") });
    for (const role of ["large", "shrunk"]) {
      await grant(ours, role, 0, long);
      for (const member of cluster.members) {
        const entries = (await member.call("Auth/RoleGet", { role }))["perm"] as JsonObject[];
        assert.deepEqual(
          entries.filter((entry) => "range_end" in entry),
          [long],
          `${role} on ${member.name}`,
        );
      }
    }
    await ours.call("Auth/RoleAdd", { name: "concurrent" });
    for (const range of [long, { key: long.key }]) await grant(ours, "concurrent", 2, range);
    await assert.rejects(grant(ours, "concurrent", 0, { key: long.key }), /first run: etcdctl role revoke-permission/);
    const others = Array.from({ length: 11 }, (_, i) => ({ key: base64(`z${i}`) }));
    await Promise.all([...others, long].map((range) => grant(ours, "concurrent", 0, range)));
    // This must be the first grant that is reported.
    await grant(theirs, "reported", 0, long);
    assert.match(await ours.member!.waitForLog("members may now disagree"), /"role-name":"reported"/);
  },
);

test("a restarted member accepts only the valid tokens that were issued while it was down", async (t) => {
  const ours = ourCommand();
  const cluster = await Cluster.start([ours, ours, ours], ["--bcrypt-cost=4", ...stableLeaderFlags]);
  t.after(() => cluster.stop());
  const leader = await cluster.leader();
  const late = cluster.members.find((member) => member !== leader)!;
  for (const name of ["root", "former"]) {
    await leader.call("Auth/UserAdd", { name, password: "one" });
    await leader.call("Auth/UserGrantRole", { user: name, role: "root" });
  }
  await leader.call("Auth/AuthEnable", {});
  const beforeStop = await logInAt(late, "root");
  await late.member!.stop();
  const [root, former] = [await logInAt(leader, "root"), await logInAt(leader, "former")];
  await callAt(leader.clientPort, "Auth/UserChangePassword", { name: "former", password: "two" }, root);
  await late.relaunch().ready();
  const range = { key: base64("a") };
  await callAt(late.clientPort, "KV/Range", range, root);
  for (const token of [beforeStop, former])
    await assert.rejects(callAt(late.clientPort, "KV/Range", range, token), /invalid auth token/);
});

test("a received snapshot invalidates the tokens of deleted users, of changed passwords, and from before auth disable", async (t) => {
  const [ours, network] = [ourCommand(), new FaultyNetwork()];
  const flags = ["--bcrypt-cost=4", "--snapshot-count=50", "--snapshot-catchup-entries=5", ...stableLeaderFlags];
  const cluster = await Cluster.start([ours, ours, ours], flags, { network });
  t.after(() => cluster.stop());
  const leader = await cluster.leader();
  const late = cluster.members.find((member) => member !== leader)!;
  for (const name of ["root", "changed", "deleted"]) {
    await leader.call("Auth/UserAdd", { name, password: "one" });
    await leader.call("Auth/UserGrantRole", { user: name, role: "root" });
  }
  await late.call("Auth/AuthEnable", {});
  let root = await logInAt(late, "root");
  const revoked = [root, await logInAt(late, "changed"), await logInAt(late, "deleted")];

  for (const { peerUrl } of cluster.members) {
    network.cut(late.peerUrl, peerUrl);
    network.cut(peerUrl, late.peerUrl);
  }
  const key = base64("a");
  await callAt(leader.clientPort, "Auth/UserChangePassword", { name: "changed", password: "two" }, root);
  await callAt(leader.clientPort, "Auth/UserDelete", { name: "deleted" }, root);
  await callAt(leader.clientPort, "Auth/AuthDisable", {}, root);
  await leader.call("Auth/AuthEnable", {});
  root = await logInAt(leader, "root");
  for (let i = 0; i < 200; i++) await callAt(leader.clientPort, "KV/Put", { key }, root);
  const isTruncation = (line: string): boolean => Number(/"snapshot-index":(\d+)/.exec(line)?.[1]) > 100;
  await until(() => leader.member!.log.some(isTruncation), "the leader truncates its log");
  // Closing the connections discards the entries that the partition has held back.
  await network.refuseConnections(leader.peerUrl, () => network.refuseConnections(late.peerUrl, async () => {}));
  network.heal();
  await late.member!.waitForLog("applied snapshot");
  await callAt(late.clientPort, "KV/Range", { key }, await logInAt(late, "root"));
  for (const token of revoked)
    await assert.rejects(callAt(late.clientPort, "KV/Range", { key }, token), /invalid auth token/);
});

test("a member enforces the auth state from a received snapshot, also after --force-new-cluster", async (t) => {
  const ours = ourCommand();
  const flags = ["--bcrypt-cost=4", "--snapshot-count=50", "--snapshot-catchup-entries=5", ...stableLeaderFlags];
  const cluster = await Cluster.start([ours, ours, ours], flags);
  t.after(() => cluster.stop());
  const leader = await cluster.leader();
  const late = cluster.members.find((member) => member !== leader)!;
  const change = (path: string, request: JsonObject, headers?: Readonly<Record<string, string>>): Promise<JsonObject> =>
    callAt(leader.clientPort, path, request, headers);
  const key = base64("a");
  for (const name of ["root", "former"]) await change("Auth/UserAdd", { name, password: "one" });
  await change("Auth/UserGrantRole", { user: "root", role: "root" });
  await change("Auth/RoleAdd", { name: "app" });
  await change("Auth/RoleGrantPermission", { name: "app", perm: { permType: 2, key } });
  await change("Auth/UserGrantRole", { user: "former", role: "app" });
  await change("Auth/AuthEnable", {});
  const root = await logInAt(leader, "root");

  await late.member!.kill();
  await change("Auth/UserRevokeRole", { name: "former", role: "app" }, root);
  await change("Auth/UserAdd", { name: "new", password: "one" }, root);
  await change("Auth/UserGrantRole", { user: "new", role: "app" }, root);
  // Write enough that the peers' Raft logs no longer hold the entries that the killed member lacks.
  for (let i = 0; i < 200; i++) await change("KV/Put", { key, value: base64(`${i}`) }, root);
  await late.relaunch().ready();
  await late.member!.waitForLog("received and saved database snapshot");

  const assertEnforced = async (): Promise<void> => {
    const put = (headers: Readonly<Record<string, string>>): Promise<JsonObject> =>
      callAt(late.clientPort, "KV/Put", { key }, headers);
    await assert.rejects(put({}), /user name is empty/);
    await assert.rejects(put(await logInAt(late, "former")), /permission denied/);
    await put(await logInAt(late, "new"));
  };
  await assertEnforced();
  await Promise.all(cluster.members.map(({ member }) => (member === late.member ? member!.stop() : member!.kill())));
  await late.launch(ours, "", "new", ["--force-new-cluster"]).ready();
  await assertEnforced();
});

test("a transaction is denied if its authorization depends on the order of a large role", async (t) => {
  const cluster = await Cluster.start([ourCommand()], ["--bcrypt-cost=4"]);
  t.after(() => cluster.stop());
  const { clientPort } = await cluster.leader();
  const range = (key: string, end = ""): JsonObject => ({ key: base64(key), range_end: base64(end) });
  for (const [name, size] of Object.entries({ root: 0, small: 12, large: 13 })) {
    await callAt(clientPort, "Auth/UserAdd", { name, password: "one" });
    await callAt(clientPort, "Auth/RoleAdd", { name });
    await callAt(clientPort, "Auth/UserGrantRole", { user: name, role: name });
    for (let i = 0; i < size; i++) {
      const perm = { permType: 2, ...(i === 0 ? range("b") : range("c", `z${i}`)) };
      await callAt(clientPort, "Auth/RoleGrantPermission", { name, perm });
    }
  }
  await callAt(clientPort, "Auth/AuthEnable", {});
  const deleteBackTo = async (name: string, end: string): Promise<unknown> => {
    const { token } = await callAt(clientPort, "Auth/Authenticate", { name, password: "one" });
    const success = [{ request_txn: { success: [{ request_delete_range: range("m", end) }] } }];
    return callAt(clientPort, "KV/Txn", { success }, { token: String(token) });
  };
  await deleteBackTo("small", "a");
  await deleteBackTo("large", "d");
  await assert.rejects(deleteBackTo("large", "a"), /permission denied/);
});
