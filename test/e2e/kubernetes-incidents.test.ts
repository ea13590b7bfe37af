/** An incident under a real kube-apiserver on three members: a controller that floods. */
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
    const flags = ["--contain-growth", `--quota-backend-bytes=${24 << 20}`, `--backup-to=${join(dir.path, "backup")}`];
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

  test("keeps working while one custom resource floods its quota, and can delete the whole flood", async () => {
    await until(async () => (await apiserver.call("GET", widgets).catch(() => null)) !== null, "widgets are served");
    const restricted = /database space exceeded: keys that begin with \\"\/registry\/example.com\/widgets\//;
    const createWidget = (name: string): Promise<unknown> =>
      apiserver.call("POST", widgets, {
        apiVersion: "example.com/v1",
        kind: "Widget",
        metadata: { name, finalizers: ["example.com/cleanup"] },
        data: "w".repeat(300_000),
      });
    const names: string[] = [];
    for (let i = 0; i < names.length + 20; i++) {
      assert.ok(i < 1000, "the flood is not rejected");
      await createWidget(`w-${i}`).then(
        () => names.push(`w-${i}`),
        (error: Error) => assert.match(error.message, restricted),
      );
      await renewNodeLease();
    }
    await assert.rejects(apiserver.call("PATCH", `${widgets}/w-0`, { data: "changed" }), restricted);

    // This writes every widget again, with a deletionTimestamp.
    await apiserver.call("DELETE", widgets);
    await createPod("default", "during-deletion");
    for (const name of names) await apiserver.call("PATCH", `${widgets}/${name}`, { metadata: { finalizers: null } });
    assert.deepEqual((await apiserver.call<{ items: unknown[] }>("GET", widgets))!.items, []);
    await shell(`etcdctl compact --physical ${(await renewNodeLease()).metadata.resourceVersion}`);
    await until(() => createWidget("new").then(Boolean, () => false), "all members have compacted");
    assert.equal(await shell("etcdctl alarm list"), "");
  });

  test("can delete flooding pods that have a grace period", async () => {
    const pods = "namespaces/default/pods";
    const createLargePod = (name: string): Promise<unknown> =>
      apiserver.call("POST", pods, {
        metadata: { name, annotations: { data: "p".repeat(250_000) } },
        spec: { nodeName: "node", containers: [{ name: "app", image: "app" }] },
      });
    const restricted = /keys that begin with \\"\/registry\/pods\//;
    await assert.rejects(async () => {
      for (let i = 0; i < 1000; i++) await createLargePod(`p-${i}`);
    }, restricted);
    await apiserver.call("DELETE", `${pods}/p-0`);
    // This is the kubelet's step.
    await apiserver.call("DELETE", `${pods}/p-0?gracePeriodSeconds=0`);
    assert.equal(await apiserver.call("GET", `${pods}/p-0`), null);
    assert.equal(await shell("etcdctl alarm list"), "");
  });
});
