/** Tests upgrades, resizes and reinstallations that meet a failed member or an old volume, with Helm 3 and without Helm's lookups. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { describe } from "node:test";
import { until } from "../../support/index.js";
import { chart, unpackPreviousChart } from "./programs.js";
import { Site, skip } from "./site.js";

const image = "--set image.repository=example.com/etcd";
const awaitController = "kubectl rollout status deployment etcd-controller --timeout=5m";

const applyManifests = (site: Site, values: string, from: string): Promise<void> =>
  site.run(`helm template etcd ${from} ${image},${values} | kubectl apply --server-side --filename -`);

describe("manifests that are applied as a GitOps tool does", { skip }, () => {
  const site = new Site("helm");
  const apply = (values: string, from = chart): Promise<void> => applyManifests(site, values, from);
  const uids = (...names: string[]) =>
    names.map((name) => site.node.pods.get(name)).map((each) => each?.isDeleted === false && each.pod.metadata.uid);
  const converge = async (size: number): Promise<void> => {
    site.node.held.clear();
    await site.run(awaitController);
    await site.assertHealthy(size);
  };

  site.step("upgrade the previous chart, and stop no second member while one is down", async () => {
    await apply("terminationGracePeriodSeconds=600", await unpackPreviousChart(site.plane.directory));
    await converge(3);
    await site.takeDown("etcd-0");
    const before = uids("etcd-1", "etcd-2");
    await apply("members=3");
    await site.waitForLog("controller", "not ready: etcd-0");
    await site.put("etcd-1");
    assert.deepEqual(uids("etcd-1", "etcd-2"), before);
    await converge(3);
    assert.ok(uids("etcd-1", "etcd-2").every((uid) => !before.includes(uid)));
  });

  site.step("stop a broken rollout at the first pod, and repair it when they are reverted", async () => {
    const before = uids("etcd-0", "etcd-1");
    await apply("extraArgs[0]=--no-such-flag");
    await site.waitForLog("etcd-2", "flag provided but not defined");
    await apply("members=3");
    await converge(3);
    assert.deepEqual(uids("etcd-0", "etcd-1"), before);
  });

  site.step("revert a half-finished growth while a member is down", async () => {
    await apply("members=5");
    await until(() => site.node.pods.get("etcd-3")?.isReady === true, site.logs);
    await site.takeDown("etcd-0");
    await apply("members=3");
    await until(() => site.node.pods.size === 2, site.logs);
    await site.put("etcd-1");
    assert.equal((await site.voters("etcd-1")).size, 3);
    await converge(3);
  });

  site.step("restore the quorum when a shrink that could not finish is reverted", async () => {
    const ids = await site.voters();
    await site.takeDown("etcd-0");
    await apply("members=1");
    await until(() => site.node.pods.size === 0, site.logs);
    await apply("members=3");
    await converge(3);
    assert.deepEqual(await site.voters(), ids);
  });

  site.step("do not shrink to a member that is down, and finish when it returns", async () => {
    await site.takeDown("etcd-0");
    await apply("members=1");
    await site.waitForLog("controller", "no member is ready");
    await site.put("etcd-1");
    assert.equal((await site.voters("etcd-1")).size, 3);
    await converge(1);
  });
});

describe("a release of one member from the previous chart, whose password ends in a newline", { skip }, () => {
  const site = new Site("helm");
  const apply = (values: string, from = chart): Promise<void> =>
    applyManifests(site, `auth.enabled=true,auth.secretName=root,${values}`, from);
  const etcdctl = (args: string): Promise<string> => site.exec("etcd-0", `ETCDCTL_PASSWORD=secret etcdctl ${args}`);

  site.step("is upgraded and grows", async () => {
    await site.run("echo secret | kubectl create secret generic root --from-file=password=/dev/stdin");
    await apply("members=1", await unpackPreviousChart(site.plane.directory));
    await until(() => site.node.pods.get("etcd-0")?.isReady === true, site.logs);
    await etcdctl("put key kept");
    await apply("members=3");
    await site.run(awaitController);
  });

  site.step("keeps its quorum in a shrink that begins while the pods cannot reach the API server", async () => {
    site.node.apiFailures = 30;
    await apply("members=1,terminationGracePeriodSeconds=86400");
    await site.run(awaitController);
    await until(() => site.node.pods.size === 1, site.logs);
    assert.equal(await etcdctl("get key"), "key\nkept\n");
  });

  site.step("stops before the end of its grace period when it is uninstalled", async () => {
    await site.run("kubectl delete serviceaccount,rolebinding,statefulset etcd");
    await until(() => site.node.pods.size === 0, site.logs);
  });
});

describe("a release of Helm 3", { skip }, () => {
  const site = new Site("helm3");
  const upgrade = (values: string): Promise<void> =>
    site.run(`helm upgrade etcd ${chart} --reuse-values --set ${values} --wait`);
  const reinstall = async (members: number, between = "true"): Promise<void> => {
    await site.run("helm uninstall etcd");
    await until(() => site.node.pods.size === 0, site.logs);
    await site.run(`${between}\nhelm install etcd ${chart} ${image},members=${members}`);
  };
  const assertRejected = async (pod: string, reason: string): Promise<void> => {
    await site.waitForLog(pod, reason);
    assert.equal(site.node.pods.get(pod)!.isReady, false);
    assert.ok(existsSync(join(await site.node.volumeOf(pod), "data/member/snap/db")));
  };

  site.step("is upgraded from one member of the previous chart to three", async () => {
    await site.run(`helm install etcd ${await unpackPreviousChart(site.plane.directory)} ${image},members=1`);
    await site.assertHealthy(1);
    await upgrade("members=3");
    await site.assertHealthy(3);
  });

  site.step("refuses to shrink to a member that is down", async () => {
    await site.takeDown("etcd-0");
    await assert.rejects(upgrade("members=1"), /only 0 of the pods that would stay are ready/);
    site.node.held.clear();
    await site.assertHealthy(3);
  });

  site.step("shrinks by its leader, and is rolled back over the volumes of the removed members", async () => {
    await upgrade("members=1");
    await site.assertHealthy(1);
    await site.run("helm rollback etcd --wait");
    await site.assertHealthy(3);
    assert.ok(existsSync(join(await site.node.volumeOf("etcd-2"), "data/member.lost/snap/db")));
  });

  site.step("continues on its volumes only if it is reinstalled with the same size", async () => {
    for (const members of [1, 5]) {
      await reinstall(members);
      await assertRejected("etcd-0", `a cluster of size 3, but this installation has size ${members}`);
    }
    await reinstall(3);
    await site.run(awaitController);
    await site.assertHealthy(3);
  });

  site.step("does not let the volumes of an earlier installation revive its cluster", async () => {
    await reinstall(1, "kubectl delete pvc data-etcd-0");
    site.written = [];
    await site.run(awaitController);
    await site.assertHealthy(1);
    await site.takeDown("etcd-0");
    await site.run(`helm upgrade etcd ${chart} --reuse-values --set members=3`);
    for (const pod of ["etcd-1", "etcd-2"]) await assertRejected(pod, "belongs to another installation");
    site.node.held.clear();
    await site.run(
      `kubectl delete pvc data-etcd-1 data-etcd-2 --wait=false\nkubectl delete pod etcd-1 etcd-2\n${awaitController}`,
    );
    await site.assertHealthy(3);
  });
});
