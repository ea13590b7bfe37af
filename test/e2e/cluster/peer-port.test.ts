/** Tests what a caller that is not a member can do on the peer port, with authentication enabled. */
import assert from "node:assert/strict";
import { request } from "node:http";
import { request as secureRequest } from "node:https";
import type { TestContext } from "node:test";
import { test } from "../../../src/platform/base/test-tier.test-support.js";
import {
  base64,
  callAt,
  Cluster,
  etcdTest,
  ourCommand,
  stableLeaderFlags,
  testWithBoth,
  until,
  type ClusterMember,
  type JsonObject,
} from "../../support/index.js";

interface Probe {
  readonly method: string;
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

function send(
  { peerUrl }: ClusterMember,
  { method, path, headers = {}, body = "" }: Probe,
): Promise<{ status: number; text: string }> {
  const options = { method, headers: { ...headers, "Content-Length": body.length }, rejectUnauthorized: false };
  return new Promise((resolve, reject) => {
    const sent = (peerUrl.startsWith("https:") ? secureRequest : request)(peerUrl + path, options, (response) => {
      let text = "";
      response.setEncoding("latin1").on("data", (chunk: string) => (text += chunk));
      response.on("end", () => resolve({ status: response.statusCode ?? 0, text }));
    });
    sent.on("error", reject).end(body);
  });
}

async function start(
  t: TestContext,
  commands: readonly (readonly string[])[],
  peerScheme: "http" | "https" = "http",
): Promise<Cluster> {
  const flags = [...stableLeaderFlags, "--bcrypt-cost=4", ...(peerScheme === "https" ? ["--peer-auto-tls"] : [])];
  const cluster = await Cluster.start(commands, flags, { peerScheme });
  t.after(() => cluster.stop());
  return cluster;
}

/** Returns the tokens of root and of a user without roles. */
async function enableAuth(member: ClusterMember): Promise<readonly [root: string, plain: string]> {
  await member.callWithRetry("KV/Put", { key: base64("hidden"), value: base64("for-root-only") });
  for (const name of ["root", "plain"]) await member.call("Auth/UserAdd", { name, password: "secret" });
  await member.call("Auth/UserGrantRole", { user: "root", role: "root" });
  await member.call("Auth/AuthEnable");
  const tokenOf = async (name: string): Promise<string> =>
    String((await member.callWithRetry("Auth/Authenticate", { name, password: "secret" }))["token"]);
  return [await tokenOf("root"), await tokenOf("plain")];
}

const membersAt = async ({ clientPort }: ClusterMember, token: string): Promise<readonly JsonObject[]> =>
  (await callAt(clientPort, "Cluster/MemberList", { linearizable: true }, { token }))["members"] as JsonObject[];

for (const scheme of ["http", "https"] as const) {
  test(`a caller that claims to be a member gets no data and changes no membership (${scheme})`, async (t) => {
    const cluster = await start(t, [ourCommand(), ourCommand()], scheme);
    const [member, other] = cluster.members as [ClusterMember, ClusterMember];
    const claimed = BigInt(await other.id()).toString(16);
    const [root] = await enableAuth(member);
    const before = await membersAt(member, root);
    const plain = { "X-Etcd-Ts": "tenants" };
    const disguised = {
      ...plain,
      "X-Server-From": claimed,
      "X-PeerURLs": other.peerUrl,
      "X-Etcd-Ts-Nonce": "ab".repeat(24),
    };
    for (const headers of [plain, disguised]) {
      const probes: readonly Probe[] = [
        { method: "GET", path: "/members/snapshot", headers },
        { method: "POST", path: "/members/replace", headers, body: JSON.stringify([other.peerUrl]) },
        { method: "POST", path: "/members/replace", headers, body: JSON.stringify(["http://127.0.0.1:9"]) },
      ];
      for (const probe of probes) assert.equal((await send(member, probe)).status, 401, probe.path);
    }
    assert.deepEqual(await membersAt(member, root), before);
    await member.member!.waitForLog("rejected a peer request that no member confirmed as its own");
  });
}

testWithBoth("/members/promote requires the root role, also at a follower", async (t, { etcd }) => {
  const cluster = await start(t, [[etcd], [etcd]]);
  const leader = await cluster.leader();
  const follower = cluster.members.find((member) => member !== leader)!;
  const id = await (await cluster.addLearner([etcd])).id();
  const [root, plain] = await enableAuth(leader);
  const promote = async (member: ClusterMember, token?: string): Promise<number> =>
    (
      await send(member, {
        method: "POST",
        path: `/members/promote/${id}`,
        headers: token === undefined ? {} : { Authorization: token },
      })
    ).status;
  const isLearner = async (): Promise<boolean> =>
    (await membersAt(leader, root)).some((member) => member["isLearner"] === true);
  for (const at of [leader, follower])
    for (const token of [undefined, plain, "forged.1"])
      assert.equal(await promote(at, token), 500, `${token} at ${at.name}`);
  assert.ok(await isLearner());
  await until(async () => (await promote(follower, root)) === 200, "root promotes the learner");
  assert.ok(!(await isLearner()));
});

etcdTest("every route returns the same status as etcd to a caller that is not a member", async (t, { etcd }) => {
  const paths = [
    ...[
      "/",
      "/version",
      "/members",
      "/members/",
      "/members/hashkv",
      "/downgrade/enabled",
      "/leases",
      "/leases/internal",
    ],
    ...[
      "/members/promote/",
      "/members/promote/x",
      "/members/promote/1",
      "/members/snapshot",
      "/members/replace",
      "/members/confirm",
    ],
    ...[
      "/raft",
      "/raft/",
      "/raft/probing",
      "/raft/snapshot",
      "/raft/stream/",
      "/raft/stream/message/1",
      "/raft/stream/msgapp/1",
    ],
    ...["/metrics", "/health", "/debug/vars", "/debug/pprof/", "/v3/kv/range"],
  ];
  const statusesOf = async (command: readonly string[]): Promise<string[]> => {
    const [member] = (await start(t, [command])).members as [ClusterMember];
    await enableAuth(member);
    const statuses: string[] = [];
    for (const path of paths) {
      for (const method of ["GET", "POST", "DELETE"]) {
        // etcd panics on a /leases/internal request without its inner message.
        const body = path === "/leases/internal" ? "\n\x02\x08\x01" : path === "/members/hashkv" ? "{}" : "";
        const { status, text } = await send(member, { method, path, body });
        assert.doesNotMatch(text, /for-root-only|\$2a\$/);
        statuses.push(`${method} ${path} ${status}`);
      }
    }
    return statuses;
  };
  assert.deepEqual(await statusesOf(ourCommand()), await statusesOf([etcd]));
});
