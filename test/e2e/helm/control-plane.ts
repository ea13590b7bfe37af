/** A real kube-apiserver and kube-controller-manager on loopback, stored in an etcd-ts member. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import {
  KubeApiserver,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  until,
} from "../../support/index.js";
import { chart, customResourceDefinitions, kubernetesPrograms, type Helm } from "./programs.js";

const controllers = [
  "statefulset",
  "deployment",
  "replicaset",
  "disruption",
  "garbage-collector",
  "pod-garbage-collector",
  "persistentvolumeclaim-protection",
]
  .map((name) => `${name}-controller`)
  .join();

/** The address at which pods reach the API server. */
export const apiAddress = "10.1.0.1";

export class ControlPlane {
  /** The working directory of `shell`. It holds the chart, under the name that it has in a release. */
  readonly directory: string;
  #api: KubeApiserver | undefined;
  readonly #processes: Member[] = [];
  #env: NodeJS.ProcessEnv = {};

  private constructor(directory: string) {
    this.directory = directory;
  }

  get api(): KubeApiserver {
    return this.#api!;
  }

  /** The namespace `default` enforces the restricted Pod Security Standard. */
  static async start(directory: string, helm: Helm = "helm"): Promise<ControlPlane> {
    const plane = new ControlPlane(directory);
    const paths = await Promise.all(([helm, "client", "server"] as const).map(kubernetesPrograms));
    if (paths.includes(null)) throw new Error("installing Kubernetes needs micromamba or conda");
    const PATH = [...paths, process.env["PATH"]].join(":");
    plane.#env = { PATH, HOME: directory };
    await plane.shell(`tar --create --gzip --file etcd-ts-chart-0.1.0.tgz --directory ${chart}/.. etcd-ts`);
    try {
      await plane.#startPrograms();
    } catch (error) {
      await plane.stop();
      throw error;
    }
    return plane;
  }

  async #startPrograms(): Promise<void> {
    const store = await Member.start(
      await optionsWithFixedIds(ourCommand(), join(this.directory, "store"), longTimeoutFlags),
    );
    this.#processes.push(store);
    const etcdUrls = [`http://127.0.0.1:${store.port}`];
    this.#api = await KubeApiserver.start(this.directory, etcdUrls, ["--authorization-mode=RBAC"], [apiAddress]);
    const { kubeconfig } = this.#api;
    this.#env["KUBECONFIG"] = kubeconfig;
    for (const file of await customResourceDefinitions()) await this.shell(`kubectl create --filename ${file}`);
    await this.shell(`kubectl wait crd --all --for=condition=Established --timeout=5m
      kubectl label namespace default pod-security.kubernetes.io/{enforce,warn}=restricted`);
    // The controller manager exits unless the API server becomes healthy within ten seconds.
    await until(() => this.shell("kubectl get --raw /healthz").then(Boolean, () => false), "the API server is healthy");
    const options = { command: ["kube-controller-manager"], env: this.#env, dataDir: "", clientPort: 0, peerPort: 0 };
    const flags = [
      `--kubeconfig=${kubeconfig}`,
      `--controllers=${controllers}`,
      "--leader-elect=false",
      "--secure-port=0",
    ];
    this.#processes.push(Member.launchBare(options, flags));
  }

  /** Runs a Bash script that can use helm and kubectl, and returns its output. Throws if any command fails. */
  async shell(script: string): Promise<string> {
    const options = { env: this.#env, cwd: this.directory, maxBuffer: 64 << 20 };
    return (await promisify(execFile)("bash", ["-e", "-o", "pipefail", "-c", script], options)).stdout;
  }

  async stop(): Promise<void> {
    await Promise.all([this.#api?.stop(), ...this.#processes.map((each) => each.kill())]);
  }
}
