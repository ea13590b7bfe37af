/** A real kube-apiserver and kube-controller-manager on loopback, stored in an etcd-ts member. */
import { execFile } from "node:child_process";
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { CertificateAuthority } from "../../../src/platform/tls/authority.test-support.js";
import {
  freePorts,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  packageRoot,
  until,
} from "../../support/index.js";
import { customResourceDefinitions, kubernetesPrograms, type Helm } from "./programs.js";

const token = "administrator";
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
  /** The working directory of `shell`. It has a link to scripts/. */
  readonly directory: string;
  readonly port: number;
  readonly authority: CertificateAuthority;
  readonly #processes: Member[] = [];
  #env: NodeJS.ProcessEnv = {};

  private constructor(directory: string, port: number) {
    this.directory = directory;
    this.port = port;
    this.authority = new CertificateAuthority(join(directory, "control-plane"));
  }

  /** The namespace `default` enforces the restricted Pod Security Standard. */
  static async start(directory: string, helm: Helm = "helm"): Promise<ControlPlane> {
    const plane = new ControlPlane(directory, (await freePorts(1))[0]!);
    const paths = await Promise.all(([helm, "client", "server"] as const).map(kubernetesPrograms));
    if (paths.includes(null)) throw new Error("installing Kubernetes needs micromamba or conda");
    const PATH = [...paths, process.env["PATH"]].join(":");
    plane.#env = { PATH, HOME: directory, KUBECONFIG: plane.#writeKubeconfig() };
    symlinkSync(join(packageRoot, "scripts"), join(directory, "scripts"));
    try {
      await plane.#startPrograms();
    } catch (error) {
      await plane.stop();
      throw error;
    }
    return plane;
  }

  #writeKubeconfig(): string {
    const path = join(this.directory, "kubeconfig");
    const cluster = { server: `https://127.0.0.1:${this.port}`, "certificate-authority": this.authority.certFile };
    const config = {
      clusters: [{ name: "test", cluster }],
      users: [{ name: "test", user: { token } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      "current-context": "test",
    };
    writeFileSync(path, JSON.stringify({ apiVersion: "v1", kind: "Config", ...config }), { mode: 0o600 });
    return path;
  }

  async #startPrograms(): Promise<void> {
    const store = await Member.start(
      await optionsWithFixedIds(ourCommand(), join(this.directory, "store"), longTimeoutFlags),
    );
    this.#processes.push(store);
    const { certFile, keyFile } = this.authority.issue("apiserver", { hosts: ["127.0.0.1", apiAddress] });
    const tokens = join(this.directory, "tokens.csv");
    writeFileSync(tokens, `${token},administrator,1,system:masters\n`);
    const apiserver = this.#launch("kube-apiserver", {
      "etcd-servers": `http://127.0.0.1:${store.port}`,
      "bind-address": "127.0.0.1",
      "advertise-address": "127.0.0.1",
      "endpoint-reconciler-type": "none",
      "secure-port": String(this.port),
      "tls-cert-file": certFile,
      "tls-private-key-file": keyFile,
      "authorization-mode": "RBAC",
      "token-auth-file": tokens,
      "service-account-issuer": "test",
      "service-account-key-file": certFile,
      "service-account-signing-key-file": keyFile,
      "service-cluster-ip-range": "10.96.0.0/24",
    });
    const isReady = (): Promise<boolean> => this.call("GET", "namespaces/default").then(Boolean, () => false);
    await until(isReady, () => apiserver.log.slice(-10).join("\n"));
    for (const file of await customResourceDefinitions()) await this.shell(`kubectl create --filename ${file}`);
    await this.shell(`kubectl wait crd --all --for=condition=Established --timeout=5m
      kubectl label namespace default pod-security.kubernetes.io/{enforce,warn}=restricted`);
    // The controller manager exits unless the API server becomes healthy within ten seconds.
    await until(() => this.shell("kubectl get --raw /healthz").then(Boolean, () => false), "the API server is healthy");
    const kubeconfig = this.#env["KUBECONFIG"]!;
    this.#launch("kube-controller-manager", { kubeconfig, controllers, "leader-elect": "false", "secure-port": "0" });
  }

  #launch(program: string, flags: Readonly<Record<string, string>>): Member {
    const options = { command: [program], env: this.#env, dataDir: "", clientPort: 0, peerPort: 0 };
    const launched = Member.launchBare(
      options,
      Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
    );
    this.#processes.push(launched);
    return launched;
  }

  /** Runs a Bash script that can use helm and kubectl, and returns its output. Throws if any command fails. */
  async shell(script: string): Promise<string> {
    const options = { env: this.#env, cwd: this.directory, maxBuffer: 64 << 20 };
    return (await promisify(execFile)("bash", ["-e", "-o", "pipefail", "-c", script], options)).stdout;
  }

  /** Calls the core API, at a path such as "namespaces/default/pods". Returns null if the object does not exist. */
  call<T>(method: "GET" | "POST" | "PATCH" | "DELETE", path: string, body?: object): Promise<T | null> {
    const content = body === undefined ? "" : JSON.stringify(body);
    const headers = {
      authorization: `Bearer ${token}`,
      "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
      "content-length": Buffer.byteLength(content),
    };
    const options = { method, headers, ca: readFileSync(this.authority.certFile) };
    return new Promise((resolve, reject) => {
      request(`https://127.0.0.1:${this.port}/api/v1/${path}`, options, (response) => {
        text(response).then((reply) => {
          if (response.statusCode === 404) resolve(null);
          else if (response.statusCode! < 300) resolve(JSON.parse(reply) as T);
          else reject(new Error(`${method} ${path}: ${reply}`));
        }, reject);
      })
        .on("error", reject)
        .end(content);
    });
  }

  async stop(): Promise<void> {
    await Promise.all(this.#processes.map((each) => each.kill()));
  }
}
