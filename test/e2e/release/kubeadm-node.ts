/** A control plane node in a sandbox, with a real containerd, kubelet and kubeadm. */
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestContext } from "node:test";
import {
  condaPackage,
  debianPrograms,
  etcdBinaries,
  releaseArtifact,
  until,
  type Sandbox,
} from "../../support/index.js";
import { commandsOf, openSandbox, writeRootlessRunc } from "./harness.js";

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
# ldd omits the loader of a program that needs no library.
for library in $({ ldd "$program" || true; ldd /bin/true; } | grep -o '/[^ ]*'); do install -D "$library" "root$library"; done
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

/** A kubelet that manages neither cgroups nor the firewall. */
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

const kubeadmConfig = (version: string, etcdSection: string): string => `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: { advertiseAddress: ${address} }
nodeRegistration: { name: node, criSocket: "unix:///run/containerd/containerd.sock" }
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v${version}
imageRepository: localhost
${etcdSection}`;

interface PodList {
  readonly items?: { status: { containerStatuses?: { image: string; ready: boolean; restartCount: number }[] } }[];
}

export class KubeadmNode {
  readonly #sandbox: Sandbox;
  readonly #dir: string;
  #version = "";
  #kubelet: { readonly stderr: string } | undefined;

  private constructor(sandbox: Sandbox, dir: string) {
    this.#sandbox = sandbox;
    this.#dir = dir;
  }

  /** Installs the release's archive, and starts containerd with the image localhost/upstream/etcd:VERSION-0. */
  static async start(t: TestContext, etcdVersion: string): Promise<KubeadmNode> {
    const etcd = await etcdBinaries(etcdVersion);
    if (etcd.kind === "skipped") throw new Error(etcd.reason);
    const { sandbox, dir } = await openSandbox(t);
    const node = new KubeadmNode(sandbox, dir);
    const tools = await debianPrograms("containerd", "umoci");
    Object.assign(sandbox.env, tools, {
      PATH: `/usr/local/bin:${tools.PATH}`,
      HOME: dir,
      KUBECONFIG: "/etc/kubernetes/super-admin.conf",
    });
    const [archive, image] = [await releaseArtifact("archive"), await releaseArtifact("image")];
    const [install = ""] = await commandsOf("installation.md", 1, "From the archive");
    await sandbox.shell(isolateNode, dir);
    await node.shell(`ln -s ${dirname(archive)}/* .; ln -sf ${image} .\n${install}`);
    writeFileSync(join(dir, "containerd.toml"), containerdConfig(await writeRootlessRunc(dir)));
    const containerd = sandbox.spawn(["containerd", "--config", join(dir, "containerd.toml")]);
    await until(
      () => sandbox.succeeds("ctr version"),
      () => containerd.stderr,
    );
    await sandbox.shell(importProgram, "localhost/pause", "1", "/bin/sleep", "infinity");
    await sandbox.shell(importProgram, "localhost/upstream/etcd", `${etcdVersion}-0`, etcd.binaries.etcd);
    return node;
  }

  shell(script: string): Promise<string> {
    return this.#sandbox.shell(`cd ${this.#dir}\n${script}`);
  }

  /** Repeats a script until it succeeds. */
  async eventually(script: string): Promise<void> {
    let failure = "";
    const attempt = `(${script}) || { tail -n 3 /var/log/pods/*/*/*.log >&2; sleep 1; false; }`;
    const succeeds = async (): Promise<boolean> => (failure = await this.shell(attempt).then(() => "", String)) === "";
    await until(succeeds, () => `${failure}\n${this.#kubelet?.stderr.match(/^E.*/gm)?.slice(-10).join("\n")}`);
  }

  /** Installs the programs of a Kubernetes version, and imports an image for each of `components`. */
  async install(version: string, components: readonly string[] = []): Promise<void> {
    const kubernetes = await condaPackage("kubernetes", version);
    if (kubernetes.kind === "skipped") throw new Error(kubernetes.reason);
    this.#version = version;
    await this.shell(`ln -sf ${kubernetes.bin}/kube{adm,ctl,let} /usr/local/bin`);
    for (const name of components)
      await this.#sandbox.shell(importProgram, `localhost/${name}`, `v${version}`, join(kubernetes.bin, name));
  }

  startKubelet(...flags: string[]): void {
    const config = join(this.#dir, "kubelet.json");
    writeFileSync(config, JSON.stringify(kubeletConfig));
    this.#kubelet = this.#sandbox.spawn(["kubelet", "--config", config, "--node-ip", address, ...flags]);
  }

  /** Runs kubeadm commands with a configuration that ends with `etcdSection`. */
  kubeadm(etcdSection: string, ...commands: string[]): Promise<string> {
    writeFileSync(join(this.#dir, "kubeadm.yaml"), kubeadmConfig(this.#version, etcdSection));
    return this.shell(commands.map((command) => `kubeadm ${command} --config kubeadm.yaml`).join("\n"));
  }

  /** Waits until the kubelet reports that the pod's probes pass with an image from `repository`. */
  async waitForPod(repository: string): Promise<void> {
    let state = "";
    const isReady = async (): Promise<boolean> => {
      const { items } = JSON.parse(await this.shell("curl -sf 127.0.0.1:10255/pods || echo {}")) as PodList;
      const containers = items?.flatMap(({ status }) => status.containerStatuses ?? []) ?? [];
      state = JSON.stringify(containers);
      return containers.some(({ image, ready }) => ready && image.startsWith(`${repository}/etcd:`));
    };
    await until(isReady, () => state);
  }
}
