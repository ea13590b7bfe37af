/** A real kube-apiserver on loopback, with a client for its API. */
import { readFileSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { CertificateAuthority } from "../../src/platform/tls/authority.test-support.js";
import { condaPackage } from "./conda-cache.js";
import { freePorts, Member } from "./member.js";
import { until } from "./until.js";

export const kubernetesVersion = "1.34.3";

const token = "administrator";

type Method = "GET" | "POST" | "PUT" | "PATCH" | "DELETE";

export class KubeApiserver {
  /** The path of a kubeconfig file for an administrator. */
  readonly kubeconfig: string;
  readonly port: number;
  /** The certificate of the CA that clients must trust. */
  readonly ca: Buffer;
  readonly #url: string;
  readonly #process: Member;

  private constructor(directory: string, command: readonly string[], port: number, hosts: readonly string[]) {
    const authority = new CertificateAuthority(join(directory, "control-plane"));
    const { certFile, keyFile } = authority.issue("apiserver", { hosts: ["127.0.0.1", ...hosts] });
    const tokens = join(directory, "tokens.csv");
    writeFileSync(tokens, `${token},administrator,1,system:masters\n`);
    this.port = port;
    this.#url = `https://127.0.0.1:${port}`;
    this.ca = readFileSync(authority.certFile);
    this.kubeconfig = join(directory, "kubeconfig");
    const config = {
      clusters: [{ name: "test", cluster: { server: this.#url, "certificate-authority": authority.certFile } }],
      users: [{ name: "test", user: { token } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      "current-context": "test",
    };
    writeFileSync(this.kubeconfig, JSON.stringify({ apiVersion: "v1", kind: "Config", ...config }), { mode: 0o600 });
    this.#process = Member.launchBare({ command, dataDir: "", clientPort: 0, peerPort: 0 }, [
      "--bind-address=127.0.0.1",
      "--advertise-address=127.0.0.1",
      "--endpoint-reconciler-type=none",
      `--secure-port=${port}`,
      `--tls-cert-file=${certFile}`,
      `--tls-private-key-file=${keyFile}`,
      `--token-auth-file=${tokens}`,
      "--service-account-issuer=test",
      `--service-account-key-file=${certFile}`,
      `--service-account-signing-key-file=${keyFile}`,
      "--service-cluster-ip-range=10.96.0.0/24",
    ]);
  }

  /** Starts a server that stores its objects at `etcdUrls`, and keeps its own files in `directory`. */
  static async start(
    directory: string,
    etcdUrls: readonly string[],
    flags: readonly string[] = [],
    certificateHosts: readonly string[] = [],
  ): Promise<KubeApiserver> {
    const installed = await condaPackage("kubernetes-server", kubernetesVersion);
    if (installed.kind === "skipped") throw new Error(installed.reason);
    const command = [join(installed.bin, "kube-apiserver"), `--etcd-servers=${etcdUrls.join()}`, ...flags];
    const server = new KubeApiserver(directory, command, (await freePorts(1))[0]!, certificateHosts);
    const isReady = (): Promise<boolean> => server.call("GET", "namespaces/default").then(Boolean, () => false);
    try {
      await until(isReady, () => server.log.slice(-10).join("\n"));
    } catch (error) {
      await server.stop();
      throw error;
    }
    return server;
  }

  get log(): readonly string[] {
    return this.#process.log;
  }

  /**
   * Calls the API. A relative path, such as "namespaces/default/pods", belongs to the core group. Returns null if the
   * object does not exist.
   */
  async call<T>(method: Method, path: string, body?: object): Promise<T | null> {
    const response = await this.#request(method, path, body === undefined ? "" : JSON.stringify(body));
    const reply = await text(response);
    if (response.statusCode === 404) return null;
    if (response.statusCode! >= 300) throw new Error(`${method} ${path}: ${reply}`);
    return JSON.parse(reply) as T;
  }

  /** Watches a collection. Returns an array that receives the object of each event. The watch is never resumed. */
  async watch<T>(path: string): Promise<readonly T[]> {
    const objects: T[] = [];
    createInterface(await this.watchStream(path))
      .on("line", (line) => objects.push((JSON.parse(line) as { object: T }).object))
      // The connection is reset when the server stops.
      .on("error", () => {});
    return objects;
  }

  /** Watches a collection. Returns the response, which has one JSON event per line. */
  async watchStream(path: string): Promise<IncomingMessage> {
    const response = await this.#request("GET", `${path}?watch=true`, "");
    if (response.statusCode !== 200) throw new Error(`watch ${path}: ${await text(response)}`);
    return response;
  }

  /** Returns the server's metrics in Prometheus's text format. */
  async metrics(): Promise<string> {
    return await text(await this.#request("GET", "/metrics", ""));
  }

  async stop(): Promise<void> {
    await this.#process.kill();
  }

  #request(method: Method, path: string, content: string): Promise<IncomingMessage> {
    const headers = {
      authorization: `Bearer ${token}`,
      "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
      "content-length": Buffer.byteLength(content),
    };
    return new Promise((resolve, reject) => {
      request(new URL(path, `${this.#url}/api/v1/`), { method, headers, ca: this.ca }, resolve)
        .on("error", reject)
        .end(content);
    });
  }
}
