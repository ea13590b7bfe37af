/** Tests etcdctl member drain, and what clients and tools see of a withdrawn member. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFile } from "node:fs/promises";
import type { TestContext } from "node:test";
import { EtcdClient, Watch } from "../../../src/client/index.js";
import { connect } from "../../../src/client/library/index.js";
import { ErrWithdrawn } from "../../../src/proto/errors/index.js";
import {
  decodeHealthCheckResponse,
  decodePutResponse,
  decodeWatchResponse,
  encodeDrainRequest,
  encodeLeaderRequest,
  encodeLockRequest,
  encodePutRequest,
  encodeWatchRequest,
} from "../../../src/proto/index.js";
import {
  base64,
  clientv3Program,
  Cluster,
  etcdTest,
  FaultyNetwork,
  freePorts,
  Member,
  metricBecomes,
  ourCommand,
  readMetric,
  stableLeaderFlags,
  test,
  assertEventually,
  until,
  type ClusterMember,
} from "../../support/index.js";
import { ownEtcdctl, runOwnEtcdctl } from "../own-etcdctl.js";
import { runProgram, type ProgramResult } from "../pair.js";
import { Clientv3Calls } from "./clientv3-calls.js";
import { blocksOf } from "./operator.js";

type Three = [ClusterMember, ClusterMember, ClusterMember];
type Reachable = Pick<ClusterMember, "clientPort">;

const ours = ourCommand();
const key = Buffer.from("key");
const watchStreams = "etcd_debugging_mvcc_watch_stream_total";

const endpointOf = ({ clientPort }: Reachable): string => `127.0.0.1:${clientPort}`;
const endpointsFlag = (members: readonly Reachable[]): string => `--endpoints=${members.map(endpointOf).join()}`;
const hexId = async (member: ClusterMember): Promise<string> => BigInt(await member.id()).toString(16);
const etcdctl = (members: readonly Reachable[], ...args: string[]): Promise<ProgramResult> =>
  runOwnEtcdctl([endpointsFlag(members), ...args]);

/** Starts three members, and returns them with the leader last. */
async function start(
  t: TestContext,
  flags = stableLeaderFlags,
  options: Parameters<typeof Cluster.start>[2] = {},
): Promise<Three> {
  const cluster = await Cluster.start([ours, ours, ours], flags, options);
  t.after(() => cluster.stop());
  const leader = await cluster.leader();
  return [...cluster.members.filter((member) => member !== leader), leader] as Three;
}

function clientOf(t: TestContext, ...members: Reachable[]): EtcdClient {
  const client = new EtcdClient({ endpoints: members.map(endpointOf) });
  t.after(() => client.close());
  return client;
}

async function drain(member: ClusterMember, through = member): Promise<void> {
  const id = await hexId(member);
  const [transcript = ""] = await blocksOf("withdrawal.md", "console", "Drain a member");
  const shown = transcript.replace(/^.*\n/, "").replace(/[\da-f]{16}/, id);
  await until(async () => (await etcdctl([through], "member", "drain", id)).stdout === shown, "the member is drained");
}

/** Returns the ID of the member that served the put. */
async function put(client: EtcdClient): Promise<string> {
  const deadline = performance.now() + 50_000;
  const response = await client.call("/etcdserverpb.KV/Put", encodePutRequest({ key }), { deadline });
  return String(decodePutResponse(response).header?.memberId);
}

async function get(member: ClusterMember, path: string): Promise<string> {
  const response = await fetch(`http://${endpointOf(member)}${path}`);
  return `${response.status} ${(await response.text()).trim()}`;
}

test("a drained member reports its state, and only an administrator can change it", async (t) => {
  const [a, b, c] = await start(t, stableLeaderFlags, {
    founderFlags: ({ dataDir }) => [`--audit-log=${dataDir}.audit`],
  });
  const [id, otherId] = [await hexId(c), await hexId(b)];
  await drain(c, a);
  assert.notEqual((await c.status())["leader"], await c.id());
  assert.equal(await get(c, "/readyz"), "503 [-]in_service failed: the member is withdrawn: drained");
  assert.match(await get(c, "/health"), /^503 .*WITHDRAWN:drained/);
  for (const path of ["/livez", "/health?serializable=true", "/readyz?exclude=in_service"])
    assert.match(await get(c, path), /^200/);
  const client = clientOf(t, c);
  assert.equal(decodeHealthCheckResponse(await client.call("/grpc.health.v1.Health/Check", Buffer.of())).status, 2);
  await assert.rejects(
    client.call("/withdrawalpb.Withdrawal/Undrain", encodeDrainRequest({ ID: 1n })),
    /for member 1 reached/,
  );
  assert.match((await etcdctl([a], "member", "drain", otherId)).stderr, /are not a quorum/);
  assert.match((await etcdctl([a], "member", "drain", "abc")).stderr, /member abc not found; the members are/);

  for (const line of ["user add root:r", "user add guest:g", "auth enable"]) await etcdctl([a], ...line.split(" "));
  assert.match((await etcdctl([c], "--user=guest:g", "member", "undrain", id)).stderr, /permission denied/);
  assert.match((await etcdctl([c], "--user=root:r", "member", "undrain", id)).stdout, /is in service/);
  await until(async () => (await get(c, "/readyz")) === "200 ok", "the member is ready");
  const audited = new RegExp(`Withdrawal/Undrain.*${id}`);
  await until(async () => audited.test(await readFile(`${c.dataDir}.audit`, "utf8")), "the call is audited");

  await etcdctl([a], "--user=root:r", "auth", "disable");
  await c.member!.kill();
  assert.match(
    spawnSync(ownEtcdctl, [endpointsFlag([a]), "member", "drain", id], { encoding: "utf8" }).stderr,
    /did not respond.*connection refused/,
  );
});

test("a client with a password writes and watches through its only endpoint, which is drained", async (t) => {
  const [a, b] = await start(t);
  await drain(a);
  for (const line of ["user add root:r", "auth enable"]) await etcdctl([b], ...line.split(" "));
  const client = await connect({ endpoints: endpointOf(a), user: { name: "root", password: "r" }, timeoutMs: 50_000 });
  t.after(() => client.close());
  const view = await client.live();
  for (const value of ["1", "2"]) await view.waitFor(await client.put("a", value));
  assert.equal(view.entry("a")?.version, 2);
  const locked = await etcdctl([a], "--user=root:r", "lock", "name", "echo", "held");
  assert.equal(locked.stdout, "held\n", locked.stderr);
});

test("a restart ends a drain, and a withdrawn member that has restarted returns once its links work", async (t) => {
  const network = new FaultyNetwork();
  const [a, b, c] = await start(t, ["--withdraw-when-isolated"], { network });
  await drain(a);
  await a.member!.kill();
  await a.relaunch().ready();
  await until(async () => (await get(a, "/readyz")) === "200 ok", "the drain has ended");
  for (const { peerUrl } of [b, c]) {
    network.cut(a.peerUrl, peerUrl);
    network.cut(peerUrl, a.peerUrl);
  }
  await a.member!.waitForLog("withdrew from service");
  await a.member!.kill();
  await a.relaunch().waitForLog("became pre-candidate");
  network.heal();
  await a.callWithRetry("KV/Put", { key: base64("key") });
  await until(async () => (await get(a, "/readyz")) === "200 ok", "the member returns");
});

test("the library, etcdctl and the proxy leave a drained member, unless it is their only endpoint", async (t) => {
  const [a, b] = await start(t);
  const [clientPort = 0] = await freePorts(1);
  const proxy = Member.launchBare({ command: ours, dataDir: a.dataDir, clientPort, peerPort: 0 }, [
    "grpc-proxy",
    "start",
    endpointsFlag([a, b]),
    `--listen-addr=127.0.0.1:${clientPort}`,
  ]);
  t.after(() => proxy.kill());
  await proxy.waitForLog("started gRPC proxy");
  const library = await connect({ endpoints: [endpointOf(a)], timeoutMs: 50_000 });
  t.after(() => library.close());
  const [moving, proxied, pinned] = [clientOf(t, a, b), clientOf(t, { clientPort }), clientOf(t, a)];
  const watches = [moving, proxied, pinned].map((client) => new Watch(client, { key }).responses());
  for (const watch of watches) await watch.next();

  const lease = BigInt(String((await b.call("Lease/LeaseGrant", { TTL: "3600" }))["ID"])).toString(16);
  await drain(a);
  for (const endpoint of [{ clientPort }, a])
    assert.match((await etcdctl([endpoint], "lease", "keep-alive", "--once", lease)).stdout, /keepalived/);
  await Promise.all(Array.from({ length: 50 }, (_, i) => library.put(`${i}`, "")));
  for (const client of [moving, proxied]) await until(async () => (await put(client)) === (await b.id()), "it moves");
  assert.equal(await put(pinned), await a.id());
  for (const watch of watches) assert.ok((await watch.next()).value!.events.length > 0);
  assert.equal((await etcdctl([a], "get", "key", "--stream")).stdout, "key\n\n");
  for (const members of [[a], [a, b]]) {
    const { stdout, stderr } = await etcdctl(members, "put", "key", "value", "-w", "fields");
    assert.deepEqual([/MemberID" : (\d+)/.exec(stdout)?.[1], stderr], [await members.at(-1)!.id(), ""]);
  }
});

test("a stale member ends watches after a progress notification, and still serves its status, data and snapshot", async (t) => {
  const network = new FaultyNetwork();
  const [a, b, c] = await start(t, ["--withdraw-when-isolated"], { network });
  await a.callWithRetry("KV/Put", { key: base64("key/owner") });
  const client = clientOf(t, a);
  const lock = client.call("/v3lockpb.Lock/Lock", encodeLockRequest({ name: key }));
  const leaders = client.serverStream("/v3electionpb.Election/Observe", encodeLeaderRequest({ name: key }));
  await leaders.next();
  const quiet = await client.open("/etcdserverpb.Watch/Watch");
  quiet.send(encodeWatchRequest({ requestUnion: { case: "createRequest", value: { key: Buffer.from("quiet") } } }));
  const responses = quiet.messages();
  await responses.next();
  const body = JSON.stringify({ create_request: { key: base64("quiet") } });
  const gateway = await fetch(`http://${endpointOf(a)}/v3/watch`, { method: "POST", body });
  await metricBecomes(a.clientPort, watchStreams, 4);
  const revision = await a.put("other", "");
  for (const { peerUrl } of [b, c]) {
    network.cut(a.peerUrl, peerUrl);
    network.cut(peerUrl, a.peerUrl);
  }
  assert.equal(String(decodeWatchResponse((await responses.next()).value!).header?.revision), revision);
  await assert.rejects(responses.next(), ErrWithdrawn);
  await assert.rejects(leaders.next(), ErrWithdrawn);
  assert.match(await gateway.text(), /member has withdrawn from service/);
  assert.equal(await put(clientOf(t, a, b)), await b.id());
  for (const line of ["endpoint status", "endpoint hashkv", "get key --consistency=s", "defrag"])
    assert.equal((await etcdctl([a], ...line.split(" "))).code, 0, line);
  const { code, stderr } = await etcdctl([a], "snapshot", "save", `${a.dataDir}.db`);
  assert.match(stderr, /the snapshot may be stale.* saved at \S+\.stale /);
  assert.equal(code, 5);

  network.heal();
  await until(async () => (await get(a, "/readyz")) === "200 ok", "the member returns");
  await b.call("KV/DeleteRange", { key: base64("key/owner") });
  assert.ok((await lock).length > 0, "the waiting lock call was not ended");
});

etcdTest("clientv3 fails no put during a drain, with one endpoint or three", async (t, real) => {
  const program = await clientv3Program();
  if (program === null) return t.skip("skipped: Go is missing");
  const [a, b, c] = await start(t);
  const servedPuts = (): Promise<number> =>
    readMetric(a.clientPort, 'grpc_server_handled_total\\{grpc_code="OK",grpc_method="Put".*\\}');
  for (const members of [[a, b, c], [a]]) {
    await etcdctl([a], "member", "undrain", await hexId(a));
    const client = new Clientv3Calls(
      program,
      members.map(({ clientPort }) => clientPort),
    );
    t.after(() => client.close());
    const load = { isRunning: true, sent: 0 };
    const workers = Array.from({ length: 100 }, async () => {
      while (load.isRunning) {
        const id = `${load.sent++}`;
        const changes = [{ kind: "put", key: "key", value: id }] as const;
        if (
          (await client.send({
            id,
            changes,
            guard: null,
            reads: null,
            isSerializable: false,
            port: 0,
            begin: 0,
            end: 0,
            response: null,
          })) === "not executed"
        )
          return;
      }
    });
    const progress = (): Promise<void> => {
      const [sent, endMs] = [load.sent, performance.now() + 1000];
      return until(() => load.sent > sent + 1000 && performance.now() > endMs, "puts complete");
    };
    await progress();
    await drain(a);
    await progress();
    // Without the drain, the share is a third at any speed. With it, the share falls as the rate of puts rises.
    let share = NaN;
    const hasExpectedShare = async (): Promise<boolean> => {
      const [servedBefore, sentBefore] = [await servedPuts(), load.sent];
      await progress();
      share = ((await servedPuts()) - servedBefore) / (load.sent - sentBefore);
      return members.length === 1 ? share > 0.5 : share < 0.1;
    };
    await assertEventually(hasExpectedShare, () => `the drained member served ${share} of the puts`);
    load.isRunning = false;
    await Promise.all(workers);
    assert.equal(client.acknowledgedWrites, load.sent);
    const revision = Number(
      ((await b.call("KV/Range", { key: base64("key") }))["header"] as { revision: string }).revision,
    );
    await assertEventually(() => client.events.length === revision - 1, "the watch has received every event");
    await client.close();
  }
  for (const line of ["user add root:r", "auth enable"]) await etcdctl([b], ...line.split(" "));
  for (const line of ["endpoint status", "put key value", "defrag", `snapshot save ${a.dataDir}.db`]) {
    const { code, stderr } = await runProgram(real.etcdctl, [endpointsFlag([a]), "--user=root:r", ...line.split(" ")]);
    assert.equal(code, 0, stderr);
  }
});

etcdTest("member drain explains that etcd does not support it", async (t, { etcd }) => {
  const cluster = await Cluster.start([[etcd]]);
  t.after(() => cluster.stop());
  const { stderr } = await etcdctl(cluster.members, "member", "drain", await hexId(cluster.members[0]!));
  assert.match(stderr, /does not support draining/);
});
