/** Tests that a member with a full disk has a peer serve its clients. */
import assert from "node:assert/strict";
import { request } from "node:http";
import type { TestContext } from "node:test";
import { DeadlineError, EtcdClient, Watch } from "../../../src/client/index.js";
import { CertificateAuthority } from "../../../src/platform/tls/authority.test-support.js";
import { ErrTimeoutDueToConnectionLost } from "../../../src/proto/errors/index.js";
import { encodeLockRequest, encodeWatchRequest, kvRpc } from "../../../src/proto/index.js";
import {
  base64,
  Cluster,
  etcdTest,
  extendedTest,
  freePorts,
  temporaryDirOf,
  metricBecomes,
  ourCommand,
  test,
  until,
  type ClusterMember,
} from "../../support/index.js";
import { runOwnEtcdctl } from "../own-etcdctl.js";

const ours = ourCommand();
const key = Buffer.from("key");

interface Site {
  readonly cluster: Cluster;
  /** The follower with the small disk, and a client that knows only that member. */
  readonly full: ClusterMember;
  readonly client: EtcdClient;
  readonly leader: ClusterMember;
  /** Fills the disk, and waits until the member has noticed. */
  readonly fill: () => Promise<void>;
}

async function start(
  t: TestContext,
  ...[commands, flags, options]: Parameters<typeof Cluster.start>
): Promise<Site | null> {
  const cluster = await Cluster.start(commands, flags, { ...options, hasSmallDisk: true });
  t.after(() => cluster.stop());
  const [full, leader] = cluster.members as [ClusterMember, ClusterMember];
  const { disk, clientPort } = full;
  if (disk === null) return (t.skip("cannot mount a disk on this machine"), null);
  await cluster.moveLeader(leader);
  const client = new EtcdClient({ endpoints: [`127.0.0.1:${clientPort}`] });
  t.after(() => client.close());
  const fill = (): Promise<void> => {
    disk.fill();
    return metricBecomes(clientPort, "etcd_disk_space_low", 1);
  };
  return { cluster, full, client, leader, fill };
}

const etcdctl = ({ clientPort }: ClusterMember, line: string): ReturnType<typeof runOwnEtcdctl> =>
  runOwnEtcdctl([`--endpoints=127.0.0.1:${clientPort}`, ...line.split(" ")]);

/** Writes through the leader until the full member has stopped storing entries and has ended its watches. */
const becomesStale = ({ full, leader }: Site): Promise<void> =>
  until(async () => {
    await leader.callWithRetry("Maintenance/Alarm");
    return full.member!.log.some((line) => line.includes("ending watches"));
  }, "the member is stale");

test("a client whose only member has a full disk keeps its writes, reads, watch and locks", async (t) => {
  const site = await start(t, [ours, ours, ours]);
  if (site === null) return;
  const { full, client, leader } = site;
  const watch = new Watch(client, { key }).responses();
  await watch.next();
  await leader.put("lock/owner", "");
  const lock = client.call("/v3lockpb.Lock/Lock", encodeLockRequest({ name: Buffer.from("lock") }));
  await metricBecomes(full.clientPort, "etcd_debugging_mvcc_watcher_total", 2);
  await site.fill();
  await client.invoke(kvRpc.Put, { key, value: Buffer.from("first") });
  await becomesStale(site);
  // The events exceed every flow control window on their way.
  const large = Buffer.alloc(1e6, "v");
  for (let i = 0; i < 12; i++) await client.invoke(kvRpc.Put, { key, value: large });
  const sizes: number[] = [];
  while (sizes.length < 13) sizes.push(...(await watch.next()).value!.events.map(({ kv }) => kv!.value.length));
  assert.deepEqual(sizes, [5, ...Array.from({ length: 12 }, () => large.length)]);
  assert.equal((await client.invoke(kvRpc.Range, { key })).kvs[0]!.version, 13);
  await assert.rejects(client.invoke(kvRpc.Range, { key, revision: 1000 }), /future revision/);
  await full.call("KV/DeleteRange", { key: base64("lock/owner") });
  assert.ok((await lock).length > 0, "the call that waited on the full member gets its turn");
  assert.ok((await client.call("/v3lockpb.Lock/Lock", encodeLockRequest({ name: key }))).length > 0);

  // `etcdctl endpoint health` must not tell an operator to count on this member.
  const probe = client.invoke(kvRpc.Range, { key: Buffer.from("health") }, { deadline: performance.now() + 1000 });
  await assert.rejects(probe, DeadlineError);
});

extendedTest("the peer checks a forwarded call's token, and its failure ends forwarded watches", async (t) => {
  const site = await start(t, [ours, ours, ours]);
  if (site === null) return;
  const { cluster, full, client, leader } = site;
  await site.fill();
  await becomesStale(site);
  // The full member never applies these.
  for (const line of ["user add root:r", "user add guest:g", "auth enable"]) await etcdctl(leader, line);
  assert.equal((await etcdctl(full, "--user=root:r put key value")).stdout, "OK\n");
  assert.match((await etcdctl(full, "--user=guest:g get key")).stderr, /permission denied/);
  assert.match((await etcdctl(full, "get key")).stderr, /user name is empty/);
  await etcdctl(leader, "--user=root:r auth disable");

  const stream = await client.open("/etcdserverpb.Watch/Watch");
  stream.send(encodeWatchRequest({ requestUnion: { case: "createRequest", value: { key } } }));
  const responses = stream.messages();
  await responses.next();
  for (const { member } of cluster.members.slice(1)) member!.signal("SIGSTOP");
  try {
    await assert.rejects(responses.next(), ErrTimeoutDueToConnectionLost);
  } finally {
    for (const { member } of cluster.members.slice(1)) member!.signal("SIGCONT");
  }
});

extendedTest("with mutual TLS, a forwarded call has the rights of the user in the client's certificate", async (t) => {
  const authority = new CertificateAuthority(temporaryDirOf(t));
  const own = authority.issue("etcd");
  const tls = [`cert-file=${own.certFile}`, `key-file=${own.keyFile}`, `trusted-ca-file=${authority.certFile}`];
  const flags = [...tls, "client-cert-auth"].flatMap((flag) => [`--${flag}`, `--peer-${flag}`]);
  const urls = (await freePorts(3)).map((port) => `https://127.0.0.1:${port}`);
  const site = await start(t, [ours, ours, ours], flags, {
    peerScheme: "https",
    founderFlags: ({ clientPort }, i) => [`--listen-client-urls=http://127.0.0.1:${clientPort},${urls[i]}`],
  });
  if (site === null) return;
  await site.fill();
  await becomesStale(site);
  for (const line of ["user add root:r", "user add guest:g", "auth enable"]) await etcdctl(site.leader, line);
  const as = (user: string, ...args: string[]): ReturnType<typeof runOwnEtcdctl> => {
    const { certFile, keyFile } = authority.issue(user);
    const credentials = [`--cacert=${authority.certFile}`, `--cert=${certFile}`, `--key=${keyFile}`];
    return runOwnEtcdctl([`--endpoints=${urls[0]}`, ...credentials, ...args]);
  };
  assert.equal((await as("root", "put", "key", "v".repeat(100_000))).stdout, "OK\n");
  assert.equal((await as("root", "get", "key", "--print-value-only")).stdout.length, 100_001);
  assert.match((await as("guest", "get", "key")).stderr, /permission denied/);
});

etcdTest("a full member forwards its calls to the etcd-ts member of a mixed cluster", async (t, { etcd }) => {
  const site = await start(t, [ours, [etcd], ours]);
  if (site === null) return;
  await site.fill();
  await becomesStale(site);
  const { header } = await site.client.invoke(kvRpc.Put, { key });
  assert.equal(String(header?.memberId), await site.cluster.members[2]!.id());
});

test("the peer port serves calls only for a member that confirms the connection", async (t) => {
  const cluster = await Cluster.start([ours]);
  t.after(() => cluster.stop());
  const [member] = cluster.members as [ClusterMember];
  const { cluster_id: clusterId } = (await member.status())["header"] as { cluster_id: string };
  const headers = {
    "X-Etcd-Cluster-ID": BigInt(clusterId).toString(16),
    "X-Server-From": BigInt(await member.id()).toString(16),
    "X-Etcd-Ts-Nonce": "0".repeat(48),
  };
  const status = await new Promise((resolve, reject) => {
    request(member.peerUrl, { method: "CONNECT", path: "calls.etcd-ts.invalid:1", headers })
      .on("connect", (response, socket) => (socket.destroy(), resolve(response.statusCode)))
      .on("error", reject)
      .end();
  });
  assert.equal(status, 401);
});
