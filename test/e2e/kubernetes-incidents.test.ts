/** Two incidents under a real kube-apiserver on three members: a deleted namespace, and a controller that floods. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import {
  Cluster,
  KubeApiserver,
  ourCommand,
  stableLeaderFlags,
  temporaryDir,
  until,
  type TemporaryDir,
} from "../support/index.js";
import { blocksOf } from "./cluster/operator.js";
import { ownEtcdctl } from "./own-etcdctl.js";

interface KubeObject {
  readonly metadata: { readonly name: string; readonly uid: string; readonly resourceVersion: string };
}

const leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
const widgets = "/apis/example.com/v1/namespaces/default/widgets";
const widgetDefinition = {
  group: "example.com",
  scope: "Namespaced",
  names: { plural: "widgets", kind: "Widget" },
  versions: [
    {
      name: "v1",
      served: true,
      storage: true,
      schema: { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } },
    },
  ],
};

let dir: TemporaryDir;
let cluster: Cluster;
let apiserver: KubeApiserver;
let urls: string[];
let renewals = 0;

const create = async (path: string, name: string, fields: object = {}): Promise<KubeObject> =>
  (await apiserver.call<KubeObject>("POST", path, { metadata: { name }, ...fields })) ??
  assert.fail(`${path} does not exist`);

const createPod = (namespace: string, name: string): Promise<KubeObject> =>
  create(`namespaces/${namespace}/pods`, name, { spec: { containers: [{ name: "app", image: "app" }] } });

const renewNodeLease = async (): Promise<KubeObject> =>
  (await apiserver.call<KubeObject>("PATCH", `${leases}/node`, { spec: { leaseTransitions: ++renewals } }))!;

async function shell(script: string): Promise<string> {
  const env = {
    PATH: `${dirname(ownEtcdctl)}:${process.env["PATH"]}`,
    ETCDCTL_ENDPOINTS: urls.join(),
    ETCDCTL_COMMAND_TIMEOUT: "5m",
  };
  return (await promisify(execFile)("bash", ["-ec", script], { env })).stdout;
}

describe("a Kubernetes control plane", () => {
  before(async () => {
    dir = await temporaryDir();
    const flags = ["--contain-growth", `--quota-backend-bytes=${256 << 20}`, `--backup-to=${join(dir.path, "backup")}`];
    cluster = await Cluster.start(Array.from({ length: 3 }, ourCommand), [...flags, ...stableLeaderFlags]);
    await (await cluster.leader()).member!.waitForLog("the backup has a snapshot");
    urls = cluster.members.map(({ clientPort }) => `http://127.0.0.1:${clientPort}`);
    apiserver = await KubeApiserver.start(dir.path, urls, ["--disable-admission-plugins=ServiceAccount"]);
    await create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "widgets.example.com", {
      spec: widgetDefinition,
    });
    await create(leases, "node");
  });

  after(async () => {
    await apiserver?.stop();
    await cluster?.stop();
    await dir.remove();
  });

  test("gets a deleted namespace back from the backup, as docs/recovery.md describes", async () => {
    const objects = new Map([["namespaces/shop", await create("namespaces", "shop")]]);
    objects.set("namespaces/shop/pods/web", await createPod("shop", "web"));
    for (const path of ["namespaces/shop/configmaps", "namespaces/shop/secrets"])
      for (let i = 0; i < 10; i++) objects.set(`${path}/n${i}`, await create(path, `n${i}`));
    await createPod("default", "finished");
    const time = new Date().toISOString();
    await until(() => new Date().toISOString() > time, "the clock advances");
    const [watched, renewalsBefore] = [await apiserver.watch<KubeObject>(leases), renewals];

    // These are the steps of the namespace controller.
    for (const path of [...objects.keys(), "namespaces/default/pods/finished"]) await apiserver.call("DELETE", path);
    await apiserver.call("PUT", "namespaces/shop/finalize", {
      ...(await apiserver.call<object>("GET", "namespaces/shop")),
      spec: {},
    });
    for (const path of objects.keys()) assert.equal(await apiserver.call("GET", path), null, path);
    await shell(`etcdctl compact --physical ${(await renewNodeLease()).metadata.resourceVersion}`);

    const runbook = (await blocksOf("recovery.md", "sh", "Bring back a Kubernetes namespace")).map((block) =>
      block.replace("s3://backups/etcd", join(dir.path, "backup")),
    );
    const [list = "", revert = ""] = runbook;
    let listing = "";
    await until(
      async () => (listing = await shell(list)).includes(` ${objects.size} `),
      () => listing,
    );
    await shell(`${list.split("\n")[0]}\n${revert.replaceAll(/(?<=--to-time )\S+/g, time)}`);

    for (const [path, { metadata }] of objects) {
      const returned = (await apiserver.call<KubeObject>("GET", path))!.metadata;
      assert.deepEqual(returned, { ...metadata, resourceVersion: returned.resourceVersion });
    }
    await createPod("shop", "new");
    assert.equal(await apiserver.call("GET", "namespaces/default/pods/finished"), null);
    await renewNodeLease();
    await until(() => watched.length === 1 + renewals - renewalsBefore, "the watch has every renewal");
  });

  test("keeps working while one custom resource floods its quota", async () => {
    await until(async () => (await apiserver.call("GET", widgets).catch(() => null)) !== null, "widgets are served");
    const widget = { apiVersion: "example.com/v1", kind: "Widget", data: "w".repeat(500_000) };
    const errors: string[] = [];
    for (let i = 0; errors.length < 20; i++) {
      assert.ok(i < 1000, "the flood is not rejected");
      await create(widgets, `w-${i}`, widget).catch((error: Error) => errors.push(error.message));
      await renewNodeLease();
    }
    for (const error of errors)
      assert.match(error, /database space exceeded: keys that begin with \\"\/registry\/example.com\/widgets\//);
    for (let i = 0; i < 6; i++) {
      await createPod("default", `pod-${i}`);
      for (const path of [`namespaces/default/pods/pod-${i}`, `${widgets}/w-${i}`]) {
        await apiserver.call("DELETE", path);
        assert.equal(await apiserver.call("GET", path), null);
      }
    }
    assert.equal(await shell("etcdctl alarm list"), "");
  });
});
