/** Tests that a real kube-apiserver and clientv3's lease renewals are unharmed by a sick member. LONG=1 injects more faults. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { CertificateAuthority } from "../../../src/platform/tls/authority.test-support.js";
import {
  etcdTest,
  extendedTest,
  freePorts,
  KubeApiserver,
  metricBecomes,
  ourCommand,
  readMetric,
  temporaryDirOf,
  until,
  type ClusterMember,
  isLongRun,
} from "../../support/index.js";
import { volatileDiskSkip } from "../power-loss/volatile-disk.js";
import { SickCluster, sicknesses } from "./sick-cluster.js";

interface Named {
  readonly metadata: { readonly name: string };
}

const skip = await volatileDiskSkip();
const { cutOff, stalledFollower, stalledDatabase, stalledLeader } = sicknesses;
const relayed = 'etcd_network_peer_relayed\\{To="\\w+"\\}';
const degraded = (reason: string): string => `etcd_server_storage_degraded\\{reason="${reason}"\\}`;
/** Each fault, with the metric that shows that the member has noticed it. */
const injected = [
  [cutOff, relayed],
  [stalledLeader, degraded("wal-stalled")],
  [stalledFollower, degraded("wal-stalled")],
  [stalledDatabase, degraded("database-stalled")],
] as const;
const configMaps = "namespaces/default/configmaps";

const readiness = async ({ clientPort }: ClusterMember): Promise<string> =>
  (await fetch(`http://127.0.0.1:${clientPort}/readyz/in_service`)).text();

extendedTest(
  "a kube-apiserver with mutual TLS works through a sick member, even if that is its only endpoint",
  async (t) => {
    if (skip) return t.skip(skip);
    const dir = temporaryDirOf(t);
    const authority = new CertificateAuthority(dir);
    const { certFile, keyFile } = authority.issue("etcd");
    const urls = (await freePorts(3)).map((port) => `https://127.0.0.1:${port}`);
    const tls = [
      `--cert-file=${certFile}`,
      `--key-file=${keyFile}`,
      `--trusted-ca-file=${authority.certFile}`,
      "--client-cert-auth",
    ];
    const machines = await SickCluster.start(ourCommand(), tls, {
      founderFlags: ({ clientPort }, i) => [`--listen-client-urls=http://127.0.0.1:${clientPort},${urls[i]}`],
    });
    t.after(() => machines.stop());
    const apiserver = await KubeApiserver.start(dir, urls.slice(0, 1), [
      `--etcd-cafile=${authority.certFile}`,
      `--etcd-certfile=${certFile}`,
      `--etcd-keyfile=${keyFile}`,
    ]);
    t.after(() => apiserver.stop());
    const watched = await apiserver.watch<Named>(configMaps);
    const created: string[] = [];
    const namesOf = (objects: readonly Named[]): string[] => objects.map(({ metadata }) => metadata.name);

    const [sick, other] = machines.cluster.members as [ClusterMember, ClusterMember];
    for (const [sickness, metric] of isLongRun() ? injected : injected.slice(0, 2)) {
      await machines.inject(sick, sickness);
      // A stalled disk is noticed only when there is something to write.
      await other.callWithRetry("Lease/LeaseGrant", { TTL: "3600" });
      await metricBecomes(sick.clientPort, metric, 1);
      await metricBecomes(sick.clientPort, "etcd_server_is_leader", 0);
      await other.callWithRetry("Lease/LeaseGrant", { TTL: "3600" });
      for (let count = 0; count < 30; count++) {
        const name = `map-${1000 + created.length}`;
        await apiserver.call("POST", configMaps, { metadata: { name } });
        created.push(name);
        assert.notEqual(await apiserver.call("GET", `${configMaps}/${name}`), null);
      }
      assert.deepEqual(namesOf((await apiserver.call<{ items: Named[] }>("GET", configMaps))!.items), created);
      await until(() => watched.length >= created.length, "the watch keeps up");
      assert.deepEqual(namesOf(watched), created);
      assert.match(await readiness(sick), /^ok/);
      await machines.repair(sick);
      await metricBecomes(sick.clientPort, metric, 0);
    }
  },
);

etcdTest("clientv3 keeps a lease whose renewals went through a member that is now cut off", async (t, { etcdctl }) => {
  if (skip) return t.skip(skip);
  const machines = await SickCluster.start(ourCommand(), []);
  t.after(() => machines.stop());
  const { members } = machines.cluster;
  const { ID } = await members[0]!.callWithRetry("Lease/LeaseGrant", { TTL: "9" });
  const endpoints = members.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join();
  const client = spawn(etcdctl, [`--endpoints=${endpoints}`, "lease", "keep-alive", BigInt(String(ID)).toString(16)]);
  t.after(() => client.kill());
  let output = "";
  client.stdout.on("data", (bytes: Buffer) => (output += bytes.toString()));
  const renewals = (): number => output.split("keepalived with TTL(9)").length - 1;
  await until(() => renewals() > 0, "the first renewal");
  const streams = await Promise.all(
    members.map(({ clientPort }) =>
      readMetric(clientPort, 'grpc_server_started_total\\{grpc_method="LeaseKeepAlive".*\\}'),
    ),
  );
  await machines.inject(members[streams.indexOf(1)]!, cutOff);
  // Renewals are a third of the TTL apart.
  const goal = renewals() + 4;
  await until(() => renewals() >= goal || client.exitCode !== null, "the lease outlasts its TTL");
  assert.equal(client.exitCode, null, output);
});
