/** Runs the commands of docs/helm.md as they are written, and the chart's pods through the failures that it lists. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { CertificateAuthority } from "../../../src/platform/tls/authority.test-support.js";
import { until } from "../../support/index.js";
import { blocksOf } from "../cluster/operator.js";
import { Site, skip } from "./site.js";

const section = (heading: string): Promise<readonly string[]> => blocksOf("helm.md", "sh", heading);
const [values = ""] = await blocksOf("helm.md", "yaml");
const [install = ""] = await section("Install");
const [upgradeValues = ""] = await section("Upgrade");
const [markNodeDead = "", loseVolume = ""] = await section("Failures");
const [grow = "", shrink = ""] = await section("Resize the cluster");
const [stopAll = "", fromSurvivor = "", fromBackup = "", deleteVolumes = "", endRecovery = ""] =
  await section("Recover from a disaster");

/** Does cert-manager's work: issues each Certificate into its Secret. Returns the serial number of the last. */
async function issueCertificates(site: Site, authority: CertificateAuthority): Promise<string> {
  type Certificate = { spec: { secretName: string; commonName: string; dnsNames: string[] } };
  let items: Certificate[] = [];
  await until(async () => {
    ({ items } = JSON.parse(await site.plane.shell("kubectl get certificates --output json")) as {
      items: Certificate[];
    });
    return items.length === 2;
  }, "the chart creates its Certificates");
  let serial = "";
  for (const { secretName, commonName, dnsNames } of items.map(({ spec }) => spec).toReversed()) {
    const { certificate, certFile, keyFile } = authority.issue(secretName, { commonName, hosts: dnsNames });
    const files = `--from-file=tls.crt=${certFile},tls.key=${keyFile},ca.crt=${authority.certFile}`;
    await site.plane.shell(
      `kubectl create secret generic ${secretName} ${files} --dry-run=client -o yaml | kubectl apply -f -`,
    );
    serial = new X509Certificate(certificate).serialNumber;
  }
  return serial;
}

/** Also asserts that every pod rejects anonymous clients. */
async function assertHealthy(site: Site, size: number): Promise<void> {
  await site.assertHealthy(size);
  for (const pod of site.node.pods.keys())
    await assert.rejects(site.exec(pod, "unset ETCDCTL_USER ETCDCTL_PASSWORD; etcdctl get a"), /permission denied/);
}

/** Loses the volumes of several pods at once, and waits until each has restarted and logs `text`. */
async function loseVolumes(site: Site, pods: readonly string[], text: string): Promise<void> {
  for (const pod of pods) site.node.held.add(pod);
  await site.run(
    loseVolume
      .replace("data-etcd-1", pods.map((pod) => `data-${pod}`).join(" "))
      .replace("pod etcd-1", `pod ${pods.join(" ")}`),
  );
  await until(() => !pods.some((pod) => site.node.pods.has(pod)), site.logs);
  site.node.held.clear();
  for (const pod of pods) await site.waitForLog(pod, text);
}

test("every command block of the page is run here", async () => {
  assert.equal((await blocksOf("helm.md", "sh")).length, 11);
});

describe("a release of the chart", { skip }, () => {
  const site = new Site("helm");
  let authority: CertificateAuthority;

  site.step("waits for a slow pod during the installation", async () => {
    authority = new CertificateAuthority(join(site.plane.directory, "issuer"));
    writeFileSync(join(site.plane.directory, "values.yaml"), values);
    const spec = { accessModes: ["ReadWriteMany"], resources: { requests: { storage: "1Gi" } } };
    await site.plane.api.call("POST", "namespaces/default/persistentvolumeclaims", {
      metadata: { name: "etcd-backup" },
      spec,
    });
    site.node.held.add("etcd-2");
    const slowPod = async (): Promise<void> => {
      await issueCertificates(site, authority);
      for (const pod of ["etcd-0", "etcd-1"]) await site.waitForLog(pod, '"reason":"no response from etcd-2"');
      site.node.held.clear();
    };
    await Promise.all([site.run(install), slowPod()]);
    await site.exec("etcd-0", "echo >/tmp/file");
    await assertHealthy(site, 3);
    assert.deepEqual(
      Array.from(site.node.pods.values(), ({ restarts }) => restarts),
      [0, 0, 0],
    );
  });

  site.step("keeps a quorum and its members through a rolling restart at new addresses", async () => {
    const [ids, addresses] = [
      await site.voters(),
      new Set(Array.from(site.node.pods.values(), ({ address }) => address)),
    ];
    let isDone = false;
    const upgrade = site.run(upgradeValues).finally(() => (isDone = true));
    const writtenBefore = site.written.length;
    const write = async (): Promise<boolean> => {
      const serving = [...site.node.pods].filter(([, { isReady, isDeleted }]) => isReady && !isDeleted);
      assert.ok(
        [...site.node.pods.values()].filter(({ isDeleted }) => !isDeleted).length >= 2,
        "two pods were stopped",
      );
      // A put may fail, because its pod may stop at any moment.
      if (serving.length > 0) await site.put(serving[0]![0]).catch(() => {});
      await sleep(500);
      return isDone;
    };
    await Promise.all([upgrade, until(write, site.logs)]);
    assert.ok(site.written.length > writtenBefore);
    await assertHealthy(site, 3);
    assert.deepEqual(await site.voters(), ids);
    assert.ok([...site.node.pods.values()].every(({ address }) => !addresses.has(address)));
  });

  site.step("serves renewed certificates without a restart", async () => {
    const serial = await issueCertificates(site, authority);
    await site.node.refreshSecrets();
    const script = "(openssl s_client -connect $1:2379 </dev/null || true) | openssl x509 -noout -serial | grep -q $2";
    for (const { address } of site.node.pods.values())
      await until(() => site.sandbox.succeeds(script, address, serial), site.logs);
    await assertHealthy(site, 3);
  });

  site.step("replaces a member whose node is dead, under a new ID", async () => {
    const ids = await site.voters();
    await site.run(markNodeDead.replace("NODE", await site.node.loseNode("etcd-1")) + loseVolume);
    await until(() => site.node.pods.get("etcd-1")?.isLost === false, site.logs);
    await site.waitForLog("etcd-1", "rejoining the cluster as a learner with a new member ID");
    await assertHealthy(site, 3);
    const now = await site.voters();
    assert.deepEqual(
      [...ids].filter(([name, id]) => now.get(name) !== id).map(([name]) => name),
      ["etcd-1"],
    );
  });

  site.step("grows and shrinks", async () => {
    await site.run(grow);
    await assertHealthy(site, 5);
    await site.run(shrink);
    await assertHealthy(site, 3);
  });

  site.step(
    "forms no second cluster when a majority of the volumes is lost, and recovers from the survivor",
    async () => {
      await loseVolumes(site, ["etcd-1", "etcd-2"], "cannot rejoin as a new member");
      for (const pod of ["etcd-1", "etcd-2"]) assert.doesNotMatch(site.logOf(pod), /bootstrapped a new member/);
      await site.run(markNodeDead.replace("NODE", await site.node.loseNode("etcd-2")));
      await site.run(stopAll + fromSurvivor + deleteVolumes + endRecovery);
      await assertHealthy(site, 3);
    },
  );

  site.step("stays down when all volumes are lost, and recovers from the backup", async () => {
    const { header } = JSON.parse(await site.exec("etcd-0", "etcdctl get a -w json")) as {
      header: { revision: number };
    };
    const restorable = `etcdutl snapshot list /backup/first -w json`;
    await until(
      async () => new RegExp(`\\b${header.revision}\\b[,}]`).test(await site.exec("etcd-0", restorable)),
      site.logs,
    );
    await loseVolumes(site, ["etcd-0", "etcd-1", "etcd-2"], "may only join an existing cluster");
    await site.run(stopAll + fromBackup + deleteVolumes + endRecovery);
    await assertHealthy(site, 3);
  });

  site.step("changes no membership after `kubectl scale`", async () => {
    const ids = await site.voters();
    await site.run("kubectl scale statefulset etcd --replicas=2");
    await until(() => site.node.pods.size === 2, site.logs);
    await site.run("kubectl scale statefulset etcd --replicas=4");
    await site.waitForLog("etcd-3", "couldn't find local name");
    await site.run("kubectl scale statefulset etcd --replicas=3");
    await assertHealthy(site, 3);
    assert.deepEqual(await site.voters(), ids);
  });
});
