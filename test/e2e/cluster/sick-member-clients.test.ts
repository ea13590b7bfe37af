/** Tests that a real kube-apiserver and clientv3's lease renewals leave a sick member. LONG=1 injects more faults. */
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
} from "../../support/index.js";
import { volatileDiskSkip } from "../power-loss/volatile-disk.js";
import { SickCluster, sicknesses } from "./sick-cluster.js";

interface Named {
  readonly metadata: { readonly name: string };
}

const skip = await volatileDiskSkip();
const { cutOff, isolated, stalledFollower, stalledDatabase, stalledLeader } = sicknesses;
const injected =
  process.env["LONG"] === "1"
    ? [cutOff, stalledLeader, isolated, stalledFollower, stalledDatabase]
    : [cutOff, stalledLeader];
const configMaps = "namespaces/default/configmaps";
const watchStreams = "etcd_debugging_mvcc_watch_stream_total";

const readiness = async ({ clientPort }: ClusterMember): Promise<string> =>
  (await fetch(`http://127.0.0.1:${clientPort}/readyz/in_service`)).text();

extendedTest("a kube-apiserver with three endpoints and mutual TLS works around a sick member", async (t) => {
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
  const machines = await SickCluster.start(ourCommand(), [...tls, "--withdraw-when-isolated"], {
    founderFlags: ({ clientPort }, i) => [`--listen-client-urls=http://127.0.0.1:${clientPort},${urls[i]}`],
  });
  t.after(() => machines.stop());
  const apiserver = await KubeApiserver.start(dir, urls, [
    `--etcd-cafile=${authority.certFile}`,
    `--etcd-certfile=${certFile}`,
    `--etcd-keyfile=${keyFile}`,
  ]);
  t.after(() => apiserver.stop());
  const watched = await apiserver.watch<Named>(configMaps);
  const created: string[] = [];
  const namesOf = (objects: readonly Named[]): string[] => objects.map(({ metadata }) => metadata.name);

  for (const [i, sickness] of injected.entries()) {
    const { members } = machines.cluster;
    const [sick, other] = [members[i % 3]!, members[(i + 1) % 3]!];
    assert.ok((await readMetric(sick.clientPort, watchStreams)) > 0);
    await machines.inject(sick, sickness);
    // A stalled disk is noticed only when there is something to write.
    await other.callWithRetry("Lease/LeaseGrant", { TTL: "3600" });
    await until(async () => (await readiness(sick)).includes("withdrawn"), sickness.title);
    await metricBecomes(sick.clientPort, watchStreams, 0);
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
    await machines.repair(sick);
    await until(async () => (await readiness(sick)).startsWith("ok"), "the member returns");
  }
});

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
