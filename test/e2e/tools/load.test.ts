/** Load accounting, from the calls of real clients to the output of `etcdctl top`. */
import assert from "node:assert/strict";
import { MemberProbe } from "../../../src/tools/doctor/index.js";
import {
  base64,
  callOn,
  GrpcClient,
  ourCommand,
  stableLeaderFlags,
  test,
  until,
  type JsonObject,
} from "../../support/index.js";
import { ownEtcdctl, runOwnEtcdctl } from "../own-etcdctl.js";
import { runProgram } from "../pair.js";
import { endpointsOf, startCluster } from "./doctor-harness.js";

/** Repeats top until its output has all of the patterns, because samples arrive with a delay. */
async function topShows(args: readonly string[], ...patterns: readonly RegExp[]): Promise<string> {
  let stdout = "";
  await until(
    async () => {
      ({ stdout } = await runOwnEtcdctl(["top", "--interval=300ms", "--limit=1", ...args]));
      return patterns.every((pattern) => pattern.test(stdout));
    },
    () => stdout,
  );
  return stdout;
}

test("among 50 clients of two members, those that list, write and leak the most are named", async (t) => {
  const cluster = await startCluster(t, [ourCommand(), ourCommand()], ["--unsafe-no-fsync", ...stableLeaderFlags]);
  const clients = Array.from({ length: 50 }, (_, i) => {
    const connections = cluster.members.map(({ clientPort }) => new GrpcClient(clientPort));
    for (const connection of connections) cluster.onStop(() => connection.close());
    return (count: number, path: string, request: (n: number) => JsonObject) =>
      Promise.all(
        Array.from({ length: count }, (_, n) =>
          callOn(connections[n % 2]!, path, request(n), { "user-agent": `app${i}` }),
        ),
      );
  });
  for (const [i, repeat] of clients.entries()) {
    await repeat(4, "KV/Put", (n) => ({ key: base64(`/app/pods/${i}/${n}`), value: base64("v".repeat(100)) }));
    await repeat(4, "KV/Range", (n) => ({ key: base64(`/app/pods/${i}/${n}`) }));
    await repeat(1, "Lease/LeaseGrant", () => ({ TTL: "3600" }));
  }
  await clients[7]!(60, "KV/Range", () => ({ key: base64("/app/pods/"), range_end: base64("/app/pods0") }));
  const put = { key: base64("/app/events/x"), value: base64("v".repeat(20_000)) };
  await clients[21]!(60, "KV/Txn", () => ({ success: [{ request_put: put }] }));
  await clients[33]!(300, "Lease/LeaseGrant", () => ({ TTL: "3600" }));
  // This client is granted more leases, but revokes them at the other member.
  const granted = await clients[40]!(600, "Lease/LeaseGrant", () => ({ TTL: "3600" }));
  await clients[40]!(600, "Lease/LeaseRevoke", (n) => ({ ID: granted[n ^ 1]!["ID"]! }));
  await topShows(
    [endpointsOf(cluster.members[0]!), "--cluster"],
    /^127\.0\.0\.1:\d+ \(app7\) .* keys scanned\/s +(9\d|100)%/m,
    /\(app7\) .* returned\/s/,
    /\(app21\) .* written\/s/,
    /\(app33\) +\d{3} leases held/,
    /\(app40\) .* requests\/s/,
    /^\/app\/pods\/ .* keys scanned\/s/m,
    /^\/app\/events\/ .* written\/s/m,
    /^HEAVIEST KEYS +LAST MINUTE +SHARE\n(.+\n)*\/app\/events\/x .* written\/s +(9\d|100)%/m,
  );
  const { stdout } = await runOwnEtcdctl(["doctor", endpointsOf(cluster.members[0]!)]);
  assert.match(stdout, /written\/s .*\(app21\)[^]*keys scanned\/s .*\(app7\)[^]*leases held .*\(app33\)/);
  await topShows([endpointsOf(cluster.members[0]!)], /other members are not shown; use --cluster/);
});

test("gateway clients are counted with their users, which only an administrator can see", async (t) => {
  const member = (await startCluster(t, [ourCommand()], ["--bcrypt-cost=4"])).members[0]!;
  const args = [endpointsOf(member)];
  for (const line of ["user add root:r", "user grant-role root root", "user add ann:a", "auth enable"])
    assert.equal((await runOwnEtcdctl([...args, ...line.split(" ")])).code, 0);
  const url = `http://127.0.0.1:${member.clientPort}`;
  const post = async (path: string, body: object, authorization = ""): Promise<Record<string, string>> => {
    const headers = { authorization, "user-agent": "a\tb" };
    return (await (
      await fetch(`${url}/v3/${path}`, { method: "POST", headers, body: JSON.stringify(body) })
    ).json()) as Record<string, string>;
  };
  const { token } = await post("auth/authenticate", { name: "root", password: "r" });
  const { ID: lease } = await post("lease/grant", { TTL: 3600 }, token);
  const key = base64("/\x1b[2J/key");
  await post("kv/put", { key, lease }, token);
  await post("kv/txn", { success: [{ request_range: { key } }] }, token);
  await topShows(
    [...args, "--user=root:r"],
    /user=root \(a\\\w+b\) +1 leases held/,
    /b\) .* keys scanned/,
    /^\/\\x1b\[2J\/ .* leased puts/m,
    /user=root \(grpc-etcd-ts\) +\d open watches/,
  );
  assert.doesNotMatch(await topShows([...args, "--user=ann:a"], /clients unknown: .*permission denied/), /user=/);
  const anonymous = new MemberProbe(url, { endpoints: [] }, 60_000);
  t.after(() => anonymous.close());
  assert.match((await anonymous.load()).error!, /user name is empty/);
});

test("top says that the clients are unknown with --load-accounting=false", async (t) => {
  const { members } = await startCluster(t, [ourCommand()], ["--load-accounting=false"]);
  await topShows([endpointsOf(...members)], /clients unknown: no load accounting/);
});

test("top names the key that changes most, also without load accounting", async (t) => {
  const member = (await startCluster(t, [ourCommand()], ["--load-accounting=false"])).members[0]!;
  let isShown = false;
  const shown = topShows([endpointsOf(member)], /^KEY +CHANGES\/S\n\/a\/b\/c\/hot /m).finally(() => (isShown = true));
  // oxlint-disable-next-line no-unmodified-loop-condition -- the promise above sets it
  for (let i = 0; !isShown; i++)
    await member.callWithRetry("KV/Put", { key: base64(`/a/b/c/${i % 2 === 0 ? "hot" : i}`) });
  await shown;
});

test("top does not show a member without a leader as an up-to-date follower", async (t) => {
  const { members } = await startCluster(t, [ourCommand(), ourCommand()]);
  await members[1]!.member!.kill();
  const args = ["top", endpointsOf(members[0]!), "--interval=10ms", "--command-timeout=1s"];
  await until(async () => {
    const { stdout } = await runProgram(ownEtcdctl, args, { env: { PATH: process.env["PATH"] } });
    return / no leader +- .*changes unknown/s.test(stdout);
  }, "top shows that there is no leader");
});
