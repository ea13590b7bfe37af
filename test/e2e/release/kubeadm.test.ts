/** Follows docs/kubernetes.md on kubeadm's own static pods, under a real kubelet and containerd. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { etcd35Version, etcdVersion, kubernetesVersion } from "../../support/index.js";
import { blocksOf } from "../cluster/operator.js";
import { commandsOf, longSkip } from "./harness.js";
import { KubeadmNode } from "./kubeadm-node.js";

const skip = longSkip();
const steps = ["Prepare the node", "Switch to etcd-ts", "Roll back"];
const [prepare = "", switchImage = "", rollBack = ""] = await commandsOf("kubernetes.md", 3, ...steps);
const [localSection = ""] = await blocksOf("kubernetes.md", "yaml", "Switch to etcd-ts");
const [externalSection = ""] = await blocksOf("kubernetes.md", "yaml", "Connect the API server");
const variables = prepare.match(/^export .*\n/gm)!.join("");
const manifest = "cat /etc/kubernetes/manifests/etcd.yaml";
const servingProgram = "/proc/$(pgrep -x etcd)/exe --version";

const upstreamSection = (version: string): string =>
  `etcd: { local: { imageRepository: localhost/upstream, imageTag: ${version}-0 } }`;

test("kubeadm's static pod switches from etcd's image to ours and back", { skip }, async (t) => {
  const node = await KubeadmNode.start(t, etcdVersion);
  const shell = (script: string): Promise<string> => node.shell(variables + script);
  const contents = async (): Promise<unknown> =>
    (JSON.parse(await shell("etcdctl get --prefix /registry/ -w json")) as { kvs: unknown }).kvs;
  await node.install(kubernetesVersion);
  node.startKubelet();
  const certificates = ["ca", "server", "peer", "healthcheck-client"].map((name) => `init phase certs etcd-${name}`);
  await node.kubeadm(upstreamSection(etcdVersion), ...certificates, "init phase etcd local");
  await node.waitForPod("localhost/upstream");
  await shell("etcdctl put /registry/a first; etcdctl put /registry/a second; etcdctl put /registry/b etcd");
  const [membersBefore, before] = [await shell("etcdctl member list"), await contents()];

  await shell(prepare + switchImage);
  await node.waitForPod("localhost/etcd-ts");
  assert.match(await shell(servingProgram), /^etcd-ts Version/m);
  assert.deepEqual(await contents(), before);
  const switched = await shell(manifest);
  await node.kubeadm(localSection, "init phase etcd local");
  assert.equal(await shell(manifest), switched, "with the page's configuration, kubeadm writes the same manifest");
  await node.kubeadm(externalSection, "config validate");
  await shell("etcdctl put /registry/c etcd-ts; etcdctl del /registry/b");
  const written = await contents();

  await shell(rollBack);
  await node.waitForPod("localhost/upstream");
  assert.doesNotMatch(await shell(servingProgram), /etcd-ts/);
  assert.deepEqual(await contents(), written);
  assert.equal(await shell("etcdctl get /registry/a --rev 2 --print-value-only"), "first\n");
  assert.equal(await shell("etcdctl member list"), membersBefore);
});

test("a control plane of kubeadm 1.33 switches from etcd 3.5, and is then upgraded", { skip }, async (t) => {
  const node = await KubeadmNode.start(t, etcd35Version);
  const components = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];
  await node.install("1.33.4", components);
  const phases = ["certs all", "kubeconfig all", "etcd local", "control-plane all"].map((name) => `init phase ${name}`);
  await node.kubeadm(upstreamSection(etcd35Version), ...phases);
  node.startKubelet("--kubeconfig=/etc/kubernetes/kubelet.conf");
  await node.eventually("kubectl get node node && kubectl create configmap kept --from-literal=key=value");

  await node.shell(prepare + switchImage);
  await node.waitForPod("localhost/etcd-ts");
  assert.match(await node.shell(manifest), /--experimental-initial-corrupt-check/);
  await node.eventually("kubectl get --raw /readyz");
  await node.kubeadm(localSection, "init phase upload-config all", "init phase mark-control-plane");

  await node.install(kubernetesVersion, components);
  // The node has no pod network, so it never becomes ready, and the preflight checks would fail.
  const skipped = "preflight,kubelet-config,addon,post-upgrade";
  const output = await node.shell(`kubeadm upgrade apply v${kubernetesVersion} --yes --skip-phases=${skipped}`);
  assert.match(output, /Component "etcd" upgraded successfully/);
  assert.doesNotMatch(await node.shell(manifest), /--experimental/);
  assert.match(await node.shell(servingProgram), /^etcd-ts Version/m);
  assert.ok((await node.shell("kubectl version")).includes(`Server Version: v${kubernetesVersion}`));
  assert.equal(await node.shell("kubectl get configmap kept --output jsonpath={.data.key}"), "value");
});
