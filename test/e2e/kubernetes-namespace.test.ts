/** Brings back a namespace that a real kube-apiserver and kube-controller-manager have deleted. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { condaPackage, KubeApiserver, kubernetesVersion, Member, until } from "../support/index.js";
import { backedUp, startWithBackup } from "./tools/revert-harness.js";
import { checkTranscripts } from "./tools/transcript.js";

interface KubeObject {
  readonly kind: string;
  readonly apiVersion: string;
  readonly metadata: { readonly name: string; readonly uid: string; readonly resourceVersion: string };
}

const prefix = "/kubernetes.io";
const controllers = [
  "namespace-controller",
  "garbage-collector-controller",
  "deployment-controller",
  "replicaset-controller",
  "serviceaccount-controller",
  "persistentvolumeclaim-protection-controller",
];
const encryption = {
  apiVersion: "apiserver.config.k8s.io/v1",
  kind: "EncryptionConfiguration",
  resources: [
    {
      resources: ["secrets"],
      providers: [{ aescbc: { keys: [{ name: "key", secret: Buffer.alloc(32).toString("base64") }] } }],
    },
  ],
};

const shop = "namespaces/shop";
const [apps, widgets] = [`/apis/apps/v1/${shop}`, `/apis/example.com/v1/${shop}/widgets`];
/** A cluster-scoped custom resource whose plural is the name of the namespace. */
const shops = "/apis/example.com/v1/shop";

class Kubernetes {
  readonly api: KubeApiserver;
  #manager: Member | undefined;

  constructor(api: KubeApiserver) {
    this.api = api;
  }

  async startManager(): Promise<void> {
    const installed = await condaPackage("kubernetes-server", kubernetesVersion);
    if (installed.kind === "skipped") throw new Error(installed.reason);
    const command = [join(installed.bin, "kube-controller-manager")];
    this.#manager = Member.launchBare({ command, dataDir: "", clientPort: 0, peerPort: 0 }, [
      `--kubeconfig=${this.api.kubeconfig}`,
      `--controllers=${controllers.join()}`,
      "--leader-elect=false",
      "--secure-port=0",
    ]);
  }

  async stopManager(): Promise<void> {
    await this.#manager?.kill();
  }

  async create(path: string, name: string, fields: object = {}, metadata: object = {}): Promise<KubeObject> {
    const created = await this.api.call<KubeObject>("POST", path, { metadata: { name, ...metadata }, ...fields });
    return created ?? assert.fail(`${path} does not exist`);
  }

  async define(plural: string, kind: string, scope: string, path: string): Promise<void> {
    const versions = [{ name: "v1", served: true, storage: true, schema: { openAPIV3Schema: { type: "object" } } }];
    const spec = { group: "example.com", scope, names: { plural, kind }, versions };
    await this.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", `${plural}.example.com`, { spec });
    await until(() => this.api.call("GET", path).then(Boolean, () => false), `${plural} are served`);
  }

  /** Returns the UIDs of the objects in the collections, and of the namespace, with what shows a deletion. */
  async identities(collections: readonly string[]): Promise<unknown[]> {
    const lists = collections.map(async (path) => (await this.api.call<{ items: KubeObject[] }>("GET", path))!.items);
    const all = [await this.api.call<KubeObject>("GET", shop), ...(await Promise.all(lists)).flat()];
    return all.map((one) => one && [one.metadata.name, one.metadata.uid, "deletionTimestamp" in one.metadata]);
  }

  async remove(path: string): Promise<void> {
    await this.api.call("DELETE", path);
    await until(async () => (await this.api.call("GET", path)) === null, `${path} is gone`);
  }

  /** Waits until the garbage collector has caught up, which it shows by collecting a new object. */
  async collectGarbage(): Promise<void> {
    const ownerReferences = [{ apiVersion: "v1", kind: "ConfigMap", name: "missing", uid: crypto.randomUUID() }];
    await this.create(`${shop}/configmaps`, "orphan", {}, { ownerReferences });
    await until(async () => (await this.api.call("GET", `${shop}/configmaps/orphan`)) === null, "it is collected");
  }
}

async function fillShop(kubernetes: Kubernetes): Promise<void> {
  const { api } = kubernetes;
  await kubernetes.create("namespaces", "shop");
  const { uid } = (await kubernetes.create(`${shop}/configmaps`, "settings")).metadata;
  const ownerReferences = [{ apiVersion: "v1", kind: "ConfigMap", name: "settings", uid }];
  await kubernetes.create(widgets, "banner", { apiVersion: "example.com/v1", kind: "Widget" }, { ownerReferences });
  await kubernetes.create(`${shop}/secrets`, "database", { stringData: { password: "hunter2" } });
  await kubernetes.create(`${shop}/services`, "web", { spec: { ports: [{ port: 80 }] } });
  const claim = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } };
  await kubernetes.create(`${shop}/persistentvolumeclaims`, "data", { spec: claim });
  await kubernetes.create(`${shop}/events`, "started", { involvedObject: { namespace: "shop" } });
  await until(async () => (await api.call("GET", `${shop}/serviceaccounts/default`)) !== null, "it has an account");
  const labels = { app: "web" };
  const template = { metadata: { labels }, spec: { containers: [{ name: "web", image: "web" }] } };
  await kubernetes.create(`${apps}/deployments`, "web", { spec: { selector: { matchLabels: labels }, template } });
  await until(async () => (await kubernetes.identities([`${shop}/pods`])).length === 2, "it has a pod");
}

test("a deleted namespace returns from old revisions, a snapshot and a backup", async (t) => {
  const tools = await startWithBackup(t);
  const { harness, ctl } = tools;
  const config = join(harness.directory, "encryption.json");
  writeFileSync(config, JSON.stringify(encryption));
  const flags = [`--etcd-prefix=${prefix}`, `--encryption-provider-config=${config}`];
  const api = await KubeApiserver.start(harness.directory, [`http://${harness.endpoint}`], flags);
  const kubernetes = new Kubernetes(api);
  t.after(() => Promise.all([kubernetes.stopManager(), api.stop()]));
  await kubernetes.define("widgets", "Widget", "Namespaced", widgets);
  await kubernetes.define("shop", "Shop", "Cluster", shops);
  await kubernetes.create(shops, "global", { apiVersion: "example.com/v1", kind: "Shop" });
  await kubernetes.startManager();
  await fillShop(kubernetes);
  const core = ["configmaps", "secrets", "services", "persistentvolumeclaims", "serviceaccounts"];
  const plain = [...core.map((resource) => `${shop}/${resource}`), widgets, `${apps}/deployments`];
  const all = [...plain, `${apps}/replicasets`, `${shop}/pods`];
  const [plainBefore, allBefore] = [await kubernetes.identities(plain), await kubernetes.identities(all)];
  const revert = `revert ${prefix} --namespace=shop`;
  const check = (heading: string): Promise<void> =>
    checkTranscripts(harness, ["revert.md", heading], {
      adapt: (command) => command.replace("revert", `revert ${prefix}`).replace("/mnt/backup/etcd", "backup"),
      normalize: (output) =>
        output.replaceAll(/(?<=revision[ =])\d+|\d{4}-\S+Z|(?<=(?:ReplicaSet|Pod) +web-)\S+/g, "…"),
    });

  await t.test("as the runbook describes, with the controller manager stopped", async () => {
    await Promise.all([kubernetes.remove(shop), kubernetes.remove(`${shops}/global`)]);
    await kubernetes.stopManager();
    const diff = await ctl(`${revert} --diff`);
    assert.match(diff, /\n\+kind: Deployment\n[^]*\nEncrypted values of \S+\/database differ\n/);
    assert.doesNotMatch(diff, /deletionTimestamp|Terminating/);
    await check("Restore the namespace");
    await kubernetes.startManager();
    await kubernetes.collectGarbage();
    assert.deepEqual(await kubernetes.identities(all), allBefore);
    assert.match(JSON.stringify(await api.call("GET", `${shop}/secrets/database`)), new RegExp(btoa("hunter2")));
    assert.equal(await api.call("GET", `${shops}/global`), null);
  });

  await t.test("after a compaction, with the controller manager running", async () => {
    await ctl(`compact ${await tools.revision()}`);
    await kubernetes.remove(shop);
    await ctl("snapshot save DIR/s.db", `compact ${await tools.revision()}`);
    await backedUp(tools);
    await tools.fails(revert, 1, /use --from/);
    const preview = await ctl(`${revert} --from=DIR/s.db --diff`);
    assert.equal(await ctl(`${revert} --from=DIR/backup --diff`), preview);
    const watched = await api.watch<KubeObject>(`${shop}/configmaps`);
    await ctl(`${revert} --from=DIR/backup --apply`);
    await until(() => watched.some(({ metadata }) => metadata.name === "settings"), "a watch sees the object return");
    await kubernetes.collectGarbage();
    assert.deepEqual(await kubernetes.identities(plain), plainBefore);
  });
});
