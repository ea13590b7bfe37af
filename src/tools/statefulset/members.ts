/**
 * Observes the members and changes the membership. Health comes from the metrics port, which needs no credentials, so
 * that a rollout can turn on TLS or authentication.
 */
import { parseEndpoint } from "../../platform/base/index.js";
import { EtcdClient, Metrics, type EtcdClientOptions } from "../../client/index.js";
import { clusterRpc, maintenanceRpc, type Method } from "../../proto/index.js";
import { log } from "../cli/index.js";
import { send, timeoutMs } from "./http.js";
import type { Member, MemberChange, Observation, Report } from "./plan.js";

interface MembersOptions {
  /** A member's URLs, with "*" in place of its pod's name. */
  readonly clientUrl: string;
  readonly peerUrl: string;
  /** Called for each new connection, because certificates are renewed. */
  readonly credentials: () => Promise<Pick<EtcdClientOptions, "tls" | "user" | "token">>;
}

const metricsPort = 2381;

export class Members {
  readonly #options: MembersOptions;
  /** Kept between calls, because each login is a Raft entry. */
  #connection: { readonly pod: string; readonly client: EtcdClient } | null = null;

  constructor(options: MembersOptions) {
    this.#options = options;
  }

  /** `failure` says why the member list is missing although it is needed. */
  async observe(wanted: readonly string[]): Promise<Observation & { readonly failure?: string }> {
    const ready = await this.#probe(wanted);
    const withoutList = { wanted, ready, members: null };
    if (wanted.every((pod) => ready.get(pod)?.memberCount === wanted.length)) return withoutList;
    const [source] = ready.keys();
    if (source === undefined) return { ...withoutList, failure: "no member is ready" };
    try {
      const members = await this.#list(source);
      const surplus = members.flatMap(({ pod }) => (pod === null || wanted.includes(pod) ? [] : [pod]));
      return { wanted, members, ready: new Map([...ready, ...(await this.#probe(surplus))]) };
    } catch (error) {
      return { ...withoutList, failure: (error as Error).message };
    }
  }

  async change(change: MemberChange, { wanted, ready }: Observation): Promise<void> {
    const { pod } = change;
    const staying = wanted.find((name) => ready.has(name))!;
    switch (change.kind) {
      case "add": {
        const peerURLs = [this.#options.peerUrl.replace("*", pod)];
        await this.#call(staying, clusterRpc.MemberAdd, { peerURLs, isLearner: true });
        return log("info", "added a learner", { pod });
      }
      case "transfer":
        await this.#call(pod, maintenanceRpc.MoveLeader, { targetID: change.id });
        return log("info", "transferred leadership from a surplus member", { pod });
      case "remove":
        await this.#call(staying, clusterRpc.MemberRemove, { ID: change.id });
        return log("info", "removed a member", { pod });
    }
  }

  close(): void {
    this.#connection?.client.close();
    this.#connection = null;
  }

  async #probe(pods: readonly string[]): Promise<Map<string, Report>> {
    const reports = await Promise.all(pods.map((pod) => this.#reportOf(pod).catch(() => null)));
    return new Map(reports.flatMap((report, i) => (report === null ? [] : [[pods[i]!, report]])));
  }

  async #reportOf(pod: string): Promise<Report | null> {
    const address = { host: parseEndpoint(this.#options.peerUrl.replace("*", pod)).host, port: metricsPort };
    if ((await send({ ...address, path: "/readyz" })).status !== 200) return null;
    const metrics = new Metrics((await send({ ...address, path: "/metrics" })).body);
    const memberCount = metrics.get("etcd_network_known_peers");
    if (memberCount === undefined) return null;
    const history = metrics
      .series("etcd_divergence_history_info")
      .flatMap(({ labels }) => labels["identity"]?.match(/\w+/g) ?? []);
    return { isLeader: metrics.get("etcd_server_is_leader") === 1, memberCount, history };
  }

  async #list(source: string): Promise<Member[]> {
    const { members } = await this.#call(source, clusterRpc.MemberList, { linearizable: true });
    return members.map(({ ID, peerURLs: [url = ""], isLearner }) => {
      const [, pod = ""] = /\/\/([^.]+)/.exec(url) ?? [];
      return { id: ID, isLearner, pod: url === this.#options.peerUrl.replace("*", pod) ? pod : null };
    });
  }

  /** Makes one attempt, because the controller observes the cluster again after a failure. */
  async #call<Request, Response>(pod: string, method: Method<Request, Response>, request: Request): Promise<Response> {
    const deadline = performance.now() + timeoutMs;
    try {
      if (this.#connection?.pod !== pod) {
        this.close();
        const endpoints = [this.#options.clientUrl.replace("*", pod)];
        this.#connection = { pod, client: new EtcdClient({ endpoints, ...(await this.#options.credentials()) }) };
        await this.#connection.client.authenticate(deadline);
      }
      return await this.#connection.client.invoke(method, request, { deadline, isRepeatable: false });
    } catch (error) {
      this.close();
      throw new Error(`${method.path.slice(method.path.indexOf(".") + 1)} on ${pod}: ${(error as Error).message}`, {
        cause: error,
      });
    }
  }
}
