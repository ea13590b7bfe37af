/**
 * Follows docs/kubeadm.md: kubeadm's own etcd static pod, under a real kubelet and containerd, goes from an image of
 * etcd to the release's image and back, and keeps its data.
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import {
  condaPackage,
  debianPrograms,
  etcdBinaries,
  etcdVersion,
  releaseArtifact,
  until,
  type Sandbox,
} from "../../support/index.js";
import { blocksOf } from "../cluster/operator.js";
import { commandsOf, longSkip, openSandbox, writeRootlessRunc } from "./harness.js";

const kubernetesVersion = "1.34.3";
const address = "10.0.0.1";

/** Gives the node its own address and system directories. A kubelet sets sysctls, so plain files cover those. */
const isolateNode = `
hostname node
ip address add ${address}/32 dev lo
ip route add default dev lo
mkdir -p "$1"/{lib,log,bin,etc,etc-work,sysctl}
mount --bind "$1/lib" /var/lib
mount --bind "$1/log" /var/log
mount --bind "$1/bin" /usr/local/bin
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$1/etc,workdir=$1/etc-work" /etc
mkdir -p /etc/kubernetes
mount -t tmpfs tmpfs /etc/kubernetes
mkdir /etc/kubernetes/manifests
for name in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes}; do
  [ -e /proc/sys/$name ] || continue
  cat /proc/sys/$name > "$1/sysctl/\${name##*/}"
  mount --bind "$1/sysctl/\${name##*/}" /proc/sys/$name
done
mount --make-rshared /`;

/** Imports an image named $1:$2 that has the program $3 and its libraries. Further arguments complete its command. */
const importProgram = `
name=$1 tag=$2 program=$3; shift 3
cd "$(mktemp -d -p /var/lib)"
install -D "$program" "root/usr/local/bin/\${program##*/}"
for library in $(ldd "$program" | grep -o '/[^ ]*'); do install -D "$library" "root$library"; done
umoci init --layout layout
umoci new --image "layout:$tag"
umoci insert --image "layout:$tag" root /
umoci config --image "layout:$tag" --config.env PATH=/usr/local/bin --config.cmd "\${program##*/}" "\${@/#/--config.cmd=}"
tar -c -C layout . | ctr --namespace k8s.io images import --base-name "$name" -`;

const containerdConfig = (runc: string): string => `version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = { BinaryName = "${runc}" }
`;

/** A kubelet without an API server, which manages neither cgroups nor the firewall. */
const kubeletConfig = {
  apiVersion: "kubelet.config.k8s.io/v1beta1",
  kind: "KubeletConfiguration",
  staticPodPath: "/etc/kubernetes/manifests",
  fileCheckFrequency: "2s",
  cgroupDriver: "cgroupfs",
  cgroupsPerQOS: false,
  enforceNodeAllocatable: [],
  makeIPTablesUtilChains: false,
  oomScoreAdj: 0,
  failSwapOn: false,
  resolvConf: "",
  localStorageCapacityIsolation: false,
  imageGCHighThresholdPercent: 100,
  evictionHard: { "memory.available": "1Mi" },
  enableServer: false,
  address: "127.0.0.1",
  readOnlyPort: 10255,
  authentication: { webhook: { enabled: false } },
  authorization: { mode: "AlwaysAllow" },
};

const kubeadmConfig = (etcdSection: string): string => `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: { advertiseAddress: ${address} }
nodeRegistration: { name: node, criSocket: "unix:///run/containerd/containerd.sock" }
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v${kubernetesVersion}
${etcdSection}`;

/** Starts containerd with an image of `etcd`, and the kubelet. */
async function startNode(sandbox: Sandbox, dir: string, etcd: string): Promise<void> {
  writeFileSync(join(dir, "containerd.toml"), containerdConfig(await writeRootlessRunc(dir)));
  writeFileSync(join(dir, "kubelet.json"), JSON.stringify(kubeletConfig));
  const containerd = sandbox.spawn(["containerd", "--config", join(dir, "containerd.toml")]);
  await until(
    () => sandbox.succeeds("ctr version"),
    () => containerd.stderr,
  );
  await sandbox.shell(importProgram, "localhost/pause", "1", "/bin/sleep", "infinity");
  await sandbox.shell(importProgram, "localhost/upstream/etcd", `${etcdVersion}-0`, etcd);
  sandbox.spawn(["kubelet", "--config", join(dir, "kubelet.json"), "--node-ip", address]);
}

interface PodList {
  readonly items?: { status: { containerStatuses?: { image: string; ready: boolean; restartCount: number }[] } }[];
}

/** Waits until the kubelet reports that the pod's probes pass with an image from `repository`. */
async function waitForPod(sandbox: Sandbox, repository: string): Promise<void> {
  let state = "";
  const isReady = async (): Promise<boolean> => {
    const { items } = JSON.parse(await sandbox.shell("curl -sf 127.0.0.1:10255/pods || echo {}")) as PodList;
    const containers = items?.flatMap(({ status }) => status.containerStatuses ?? []) ?? [];
    state = JSON.stringify(containers);
    return containers.some(({ image, ready }) => ready && image.startsWith(`${repository}/etcd:`));
  };
  await until(isReady, () => state);
}

test("kubeadm's static pod switches from etcd's image to ours and back", { skip: longSkip() }, async (t) => {
  const [kubernetes, etcd] = [await condaPackage("kubernetes", kubernetesVersion), await etcdBinaries()];
  if (kubernetes.kind !== "ready" || etcd.kind !== "ready") return t.skip("needs conda and Go");
  const { sandbox, dir } = await openSandbox(t);
  const tools = await debianPrograms("containerd", "umoci");
  Object.assign(sandbox.env, tools, { PATH: `/usr/local/bin:${kubernetes.bin}:${tools.PATH}` });
  const [archive, image] = [await releaseArtifact("archive"), await releaseArtifact("image")];
  const [install = ""] = await commandsOf("installation.md", 1);
  const [prepare = "", switchImage = "", rollBack = ""] = await commandsOf("kubeadm.md", 3);
  const [localSection = "", externalSection = ""] = await blocksOf("kubeadm.md", "yaml");
  const variables = prepare.match(/^export .*\n/gm)!.join("");
  const shell = (script: string): Promise<string> => sandbox.shell(`cd ${dir}\n${variables}${script}`);
  const kubeadm = (etcdSection: string, ...commands: string[]): Promise<string> => {
    writeFileSync(join(dir, "kubeadm.yaml"), kubeadmConfig(etcdSection));
    return shell(commands.map((command) => `kubeadm ${command} --config kubeadm.yaml`).join("\n"));
  };
  const manifest = (): Promise<string> => shell("cat /etc/kubernetes/manifests/etcd.yaml");
  const contents = async (): Promise<unknown> =>
    (JSON.parse(await shell("etcdctl get --prefix /registry/ -w json")) as { kvs: unknown }).kvs;
  const servingProgram = (): Promise<string> => shell("/proc/$(pgrep -x etcd)/exe --version");

  await sandbox.shell(isolateNode, dir);
  await shell(`ln -s ${dirname(archive)}/* .; ln -sf ${image} .\n${install}`);
  await startNode(sandbox, dir, etcd.binaries.etcd);
  const certificates = ["ca", "server", "peer", "healthcheck-client"].map((name) => `init phase certs etcd-${name}`);
  const upstream = `etcd: { local: { imageRepository: localhost/upstream, imageTag: ${etcdVersion}-0 } }`;
  await kubeadm(upstream, ...certificates, "init phase etcd local");
  await waitForPod(sandbox, "localhost/upstream");
  await shell("etcdctl put /registry/a first; etcdctl put /registry/a second; etcdctl put /registry/b etcd");
  const [membersBefore, before] = [await shell("etcdctl member list"), await contents()];

  await shell(prepare + switchImage);
  await waitForPod(sandbox, "localhost/etcd-ts");
  assert.match(await servingProgram(), /^etcd-ts Version/m);
  assert.deepEqual(await contents(), before);
  const switched = await manifest();
  await kubeadm(localSection, "init phase etcd local");
  assert.equal(await manifest(), switched, "with the page's configuration, kubeadm writes the same manifest");
  await kubeadm(externalSection, "config validate");
  await shell("etcdctl put /registry/c etcd-ts; etcdctl del /registry/b");
  const written = await contents();

  await shell(rollBack);
  await waitForPod(sandbox, "localhost/upstream");
  assert.doesNotMatch(await servingProgram(), /etcd-ts/);
  assert.deepEqual(await contents(), written);
  assert.equal(await shell("etcdctl get /registry/a --rev 2 --print-value-only"), "first\n");
  assert.equal(await shell("etcdctl member list"), membersBefore);
});
