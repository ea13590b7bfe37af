/** Runs the commands of docs/helm.md as they are written, and the chart's pods through the failures that it lists. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { CertificateAuthority } from "../../../src/platform/tls/authority.test-support.js";
import { releaseArtifact, Sandbox, sandboxSkip, temporaryDir, unpackImage, until } from "../../support/index.js";
import { blocksOf } from "../cluster/operator.js";
import { ControlPlane } from "./control-plane.js";
import { SimulatedNode } from "./simulated-node.js";

const section = (heading: string): Promise<readonly string[]> => blocksOf("helm.md", "sh", heading);
const [values = ""] = await blocksOf("helm.md", "yaml");
const [install = "", forbidBootstrap = ""] = await section("Install");
const [loseVolume = ""] = await section("Failures");
const [grow = "", shrink = ""] = await section("Resize the cluster");
const [stopAll = "", fromSurvivor = "", fromBackup = "", deleteVolumes = "", endRecovery = ""] =
  await section("Recover from a disaster");

let dir: Awaited<ReturnType<typeof temporaryDir>>;
let plane: ControlPlane;
let sandbox: Sandbox;
let node: SimulatedNode;
let nodeRun: Promise<void>;
let authority: CertificateAuthority;
/** The keys whose puts were acknowledged. */
const written: string[] = [];

const logOf = (pod: string): string => node.pods.get(pod)?.container?.process.stderr ?? "";
const logs = (): string => Array.from(node.pods.keys(), (pod) => `${pod}: ${logOf(pod).slice(-2000)}`).join("\n");
const waitForLog = (pod: string, text: string): Promise<void> => until(() => logOf(pod).includes(text), logs);

async function exec(pod: string, command: string): Promise<string> {
  const { status, stdout, stderr } = await node.pods.get(pod)!.container!.exec(["/bin/sh", "-c", command]);
  if (status !== 0) throw new Error(`${command} in ${pod}: ${stdout}${stderr}`);
  return stdout;
}

/** Runs a block of the page line by line, and retries as the page says. There is no kubelet to serve `kubectl exec`. */
async function run(block: string): Promise<void> {
  for (const line of block.trim().split("\n")) {
    const [, pod, command] = /^kubectl exec (\S+) -- (.*)/.exec(line) ?? [];
    const attempt = async (): Promise<boolean> => {
      try {
        await (pod === undefined ? plane.shell(line) : exec(pod, command!));
        return true;
      } catch (error) {
        if (String(error).includes("unhealthy cluster") && command?.includes("member") === true) return false;
        throw new Error(`${String(error)}\n${logs()}`, { cause: error });
      }
    };
    await until(attempt, line);
  }
}

/** Does cert-manager's work: issues each Certificate into its Secret. Returns the serial number of the last. */
async function issueCertificates(): Promise<string> {
  type Certificate = { spec: { secretName: string; commonName: string; dnsNames: string[] } };
  let items: Certificate[] = [];
  await until(async () => {
    ({ items } = JSON.parse(await plane.shell("kubectl get certificates --output json")) as { items: Certificate[] });
    return items.length === 2;
  }, "the chart creates its Certificates");
  let serial = "";
  for (const { secretName, commonName, dnsNames } of items.map(({ spec }) => spec).toReversed()) {
    const { certificate, certFile, keyFile } = authority.issue(secretName, { commonName, hosts: dnsNames });
    const files = `--from-file=tls.crt=${certFile},tls.key=${keyFile},ca.crt=${authority.certFile}`;
    await plane.shell(
      `kubectl create secret generic ${secretName} ${files} --dry-run=client -o yaml | kubectl apply -f -`,
    );
    serial = new X509Certificate(certificate).serialNumber;
  }
  return serial;
}

/** Returns the IDs of the voters, by name. */
async function voters(): Promise<Map<string, string>> {
  const rows = (await exec("etcd-0", "etcdctl member list"))
    .trim()
    .split("\n")
    .map((row) => row.split(", "));
  return new Map(rows.filter((row) => row.at(-1) === "false").map(([id, , name]) => [name!, id!]));
}

async function put(pod: string): Promise<void> {
  const key = `key-${crypto.randomUUID()}`;
  await exec(pod, `etcdctl put ${key} value`);
  written.push(key);
}

/** Waits for `size` ready pods, and asserts that each is a voter with every acknowledged write, closed to anonymous clients. */
async function assertHealthy(size: number): Promise<void> {
  await until(() => node.pods.size === size && [...node.pods.values()].every(({ isReady }) => isReady), logs);
  assert.equal((await voters()).size, size);
  await put("etcd-0");
  for (const pod of node.pods.keys()) {
    const keys = new Set((await exec(pod, "etcdctl get --prefix key- --keys-only")).split("\n"));
    assert.deepEqual(
      written.filter((key) => !keys.has(key)),
      [],
      `writes are missing on ${pod}`,
    );
    await assert.rejects(exec(pod, "unset ETCDCTL_USER ETCDCTL_PASSWORD; etcdctl get a"), /permission denied/);
  }
}

/** Loses the volumes of several pods at once, and waits until each has restarted and logs `text`. */
async function loseVolumes(pods: readonly string[], text: string): Promise<void> {
  for (const pod of pods) node.held.add(pod);
  await run(
    loseVolume
      .replace("data-etcd-1", pods.map((pod) => `data-${pod}`).join(" "))
      .replace("pod etcd-1", `pod ${pods.join(" ")}`),
  );
  node.held.clear();
  for (const pod of pods) await waitForLog(pod, text);
}

let hasFailed = false;

/** Registers a test that continues from the state that the previous one has left. */
function step(name: string, body: () => Promise<void>): void {
  test(name, async () => {
    assert.ok(!hasFailed, "an earlier step has failed");
    hasFailed = true;
    await Promise.race([body(), nodeRun]);
    hasFailed = false;
  });
}

test("every command block of the page is run here", async () => {
  assert.equal((await blocksOf("helm.md", "sh")).length, 10);
});

describe("a release of the chart", { skip: process.env["LONG"] !== "1" ? "needs LONG=1" : sandboxSkip() }, () => {
  before(async () => {
    dir = await temporaryDir();
    const image = await unpackImage(await releaseArtifact("image"), join(dir.path, "image"));
    authority = new CertificateAuthority(join(dir.path, "issuer"));
    plane = await ControlPlane.start(dir.path);
    sandbox = await Sandbox.open();
    node = new SimulatedNode(plane, sandbox, image);
    nodeRun = node.run();
    writeFileSync(join(dir.path, "values.yaml"), values);
    const spec = { accessModes: ["ReadWriteMany"], resources: { requests: { storage: "1Gi" } } };
    await plane.call("POST", "namespaces/default/persistentvolumeclaims", { metadata: { name: "etcd-backup" }, spec });
  });

  after(async () => {
    node.stop();
    await nodeRun.catch(() => {});
    await Promise.all([sandbox.close(), plane.stop()]);
    await dir.remove();
  });

  step("waits for a slow pod during the installation", async () => {
    node.held.add("etcd-2");
    const slowPod = async (): Promise<void> => {
      await issueCertificates();
      for (const pod of ["etcd-0", "etcd-1"]) await waitForLog(pod, '"reason":"no response from etcd-2"');
      node.held.clear();
    };
    await Promise.all([run(install), slowPod()]);
    await assertHealthy(3);
    assert.deepEqual(
      Array.from(node.pods.values(), ({ restarts }) => restarts),
      [0, 0, 0],
    );
  });

  step("keeps a quorum and its members through a rolling restart at new addresses", async () => {
    const [ids, addresses] = [await voters(), new Set(Array.from(node.pods.values(), ({ address }) => address))];
    let isDone = false;
    const upgrade = run(forbidBootstrap).finally(() => (isDone = true));
    const writtenBefore = written.length;
    const write = async (): Promise<boolean> => {
      const serving = [...node.pods].filter(([, { isReady, isDeleted }]) => isReady && !isDeleted);
      assert.ok([...node.pods.values()].filter(({ isDeleted }) => !isDeleted).length >= 2, "two pods were stopped");
      // A put may fail, because its pod may stop at any moment.
      if (serving.length > 0) await put(serving[0]![0]).catch(() => {});
      return isDone;
    };
    await Promise.all([upgrade, until(write, logs)]);
    assert.ok(written.length > writtenBefore);
    await assertHealthy(3);
    assert.deepEqual(await voters(), ids);
    assert.ok([...node.pods.values()].every(({ address }) => !addresses.has(address)));
  });

  step("serves renewed certificates without a restart", async () => {
    const serial = await issueCertificates();
    await node.refreshSecrets();
    const script = "(openssl s_client -connect $1:2379 </dev/null || true) | openssl x509 -noout -serial | grep -q $2";
    for (const { address } of node.pods.values()) await until(() => sandbox.succeeds(script, address, serial), logs);
    await assertHealthy(3);
  });

  step("replaces a member that has lost its volume, under a new ID", async () => {
    const ids = await voters();
    await run(loseVolume);
    await waitForLog("etcd-1", "rejoining the cluster as a learner with a new member ID");
    await assertHealthy(3);
    const now = await voters();
    assert.deepEqual(
      [...ids].filter(([name, id]) => now.get(name) !== id).map(([name]) => name),
      ["etcd-1"],
    );
  });

  step("rejects a plain resize, and grows and shrinks by the page's steps", async () => {
    await assert.rejects(run(grow.trim().split("\n").at(-1)!), /the cluster has 3 members.*resize-the-cluster/);
    await run(grow);
    await assertHealthy(5);
    const ids = await voters();
    await run(shrink.replaceAll(/ID_OF_ETCD_(\d)/g, (_, ordinal: string) => ids.get(`etcd-${ordinal}`)!));
    await assertHealthy(3);
  });

  step("forms no second cluster when a majority of the volumes is lost, and recovers from the survivor", async () => {
    await loseVolumes(["etcd-1", "etcd-2"], "cannot rejoin as a new member");
    for (const pod of ["etcd-1", "etcd-2"]) assert.doesNotMatch(logOf(pod), /bootstrapped a new member/);
    await run(stopAll + fromSurvivor + deleteVolumes + endRecovery);
    await assertHealthy(3);
  });

  step("stays down when all volumes are lost, and recovers from the backup", async () => {
    const { header } = JSON.parse(await exec("etcd-0", "etcdctl get a -w json")) as { header: { revision: number } };
    const restorable = `etcdutl snapshot list /backup/first -w json`;
    await until(async () => new RegExp(`\\b${header.revision}\\b[,}]`).test(await exec("etcd-0", restorable)), logs);
    await loseVolumes(["etcd-0", "etcd-1", "etcd-2"], "may only join an existing cluster");
    await run(stopAll + fromBackup + deleteVolumes + endRecovery);
    await assertHealthy(3);
  });

  step("does not let a pod from `kubectl scale` join", async () => {
    await run("kubectl scale statefulset etcd --replicas=4");
    await waitForLog("etcd-3", "couldn't find local name");
    await run("kubectl scale statefulset etcd --replicas=3");
    await assertHealthy(3);
  });
});
