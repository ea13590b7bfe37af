/** Moves events and leases to a second cluster under a real kube-apiserver, as docs/kubernetes.md describes. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { test } from "node:test";
import {
  base64,
  Cluster,
  KubeApiserver,
  longTimeoutFlags,
  ourCommand,
  readMetric,
  temporaryDir,
  until,
  type ClusterMember,
} from "../support/index.js";
import { blocksOf } from "./cluster/operator.js";
import { ownEtcdctl } from "./own-etcdctl.js";
import { programEnv, runProgram } from "./pair.js";

const involved = { namespace: "default", kind: "Pod", name: "web" };
const eventDetails = { type: "Normal", reason: "Started", action: "Start", eventTime: "2026-01-01T00:00:00.000000Z" };

/** For each kind of object: its collection, its directory under /registry/, and its required fields. */
const kinds = {
  configmap: ["namespaces/default/configmaps", "configmaps", {}],
  lease: ["/apis/coordination.k8s.io/v1/namespaces/default/leases", "leases", {}],
  event: ["namespaces/default/events", "events", { involvedObject: involved }],
  "grouped-event": [
    "/apis/events.k8s.io/v1/namespaces/default/events",
    "events",
    { ...eventDetails, regarding: involved, reportingController: "example.com/test", reportingInstance: "test" },
  ],
} as const;
const movedKinds = ["lease", "event", "grouped-event"];

const urlOf = ({ clientPort }: ClusterMember): string => `http://127.0.0.1:${clientPort}`;

async function createAll(apiserver: KubeApiserver, generation: string): Promise<void> {
  for (const [kind, [path, , fields]] of Object.entries(kinds))
    await apiserver.call("POST", path, { metadata: { name: `${generation}-${kind}` }, ...fields });
}

/** Returns the kinds whose object of that generation is stored in the member. */
async function storedKinds(member: ClusterMember, generation: string): Promise<string[]> {
  const stored: string[] = [];
  for (const [kind, [, directory]] of Object.entries(kinds)) {
    const key = base64(`/registry/${directory}/default/${generation}-${kind}`);
    if (Number((await member.call("KV/Range", { key }))["count"]) === 1) stored.push(kind);
  }
  return stored;
}

/** Returns the kinds whose object of that generation the API serves. */
async function servedKinds(apiserver: KubeApiserver, generation: string): Promise<string[]> {
  const served: string[] = [];
  for (const [kind, [path]] of Object.entries(kinds))
    if ((await apiserver.call("GET", `${path}/${generation}-${kind}`)) !== null) served.push(kind);
  return served;
}

test("--etcd-servers-overrides puts new events and leases in a second cluster, which is compacted", async (t) => {
  const dir = await temporaryDir();
  t.after(() => dir.remove());
  const startMember = async (): Promise<ClusterMember> => {
    const cluster = await Cluster.start([ourCommand()], longTimeoutFlags);
    t.after(() => cluster.stop());
    return cluster.members[0]!;
  };
  const [first, second] = [await startMember(), await startMember()];
  const [command = "", cleanup = ""] = (
    await blocksOf("kubernetes.md", "sh", "Move events and leases to a second cluster")
  ).map((block) =>
    block
      .replaceAll(/http:\/\/10\.0\.0\.\d:2379/g, urlOf(first))
      .replaceAll(/http:\/\/10\.0\.1\.\d:2379/g, urlOf(second)),
  );

  const unsplit = await KubeApiserver.start(dir.path, [urlOf(first)]);
  t.after(() => unsplit.stop());
  await createAll(unsplit, "old");
  await unsplit.stop();

  const overrides = /--etcd-servers-overrides='(.*?)'/.exec(command)![1]!;
  const flags = [`--etcd-servers-overrides=${overrides}`, "--etcd-compaction-interval=1s"];
  const split = await KubeApiserver.start(dir.path, [urlOf(first)], flags);
  t.after(() => split.stop());
  await createAll(split, "new");
  assert.deepEqual(await storedKinds(first, "new"), ["configmap"]);
  assert.deepEqual(await storedKinds(second, "new"), movedKinds);
  assert.deepEqual(await servedKinds(split, "new"), Object.keys(kinds));
  assert.deepEqual(await storedKinds(first, "old"), Object.keys(kinds));
  assert.deepEqual(await servedKinds(split, "old"), ["configmap"]);

  const env = { ...programEnv, PATH: `${dirname(ownEtcdctl)}:${programEnv["PATH"]}` };
  const { code, stderr } = await runProgram("bash", ["-ec", cleanup], { env });
  assert.equal(code, 0, stderr);
  assert.deepEqual(await storedKinds(first, "old"), ["configmap"]);
  assert.deepEqual(await servedKinds(split, "new"), Object.keys(kinds));

  const isCompacted = async (): Promise<boolean> =>
    (await readMetric(second.clientPort, "etcd_debugging_mvcc_compact_revision")) > 1;
  await until(isCompacted, "the apiserver compacts the second cluster");
});
