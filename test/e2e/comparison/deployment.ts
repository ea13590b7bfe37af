/** Three members of one server, with the clients and proxies of a schedule, and a writer of the watched keys. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { dirname } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import {
  base64,
  callAt,
  callOn,
  GrpcClient,
  ourCommand,
  patience,
  until,
  type ClusterMember,
  type JsonObject,
  type Member,
} from "../../support/index.js";
import { SickCluster } from "../cluster/sick-cluster.js";
import { callTimeoutMs, leaseTtlMs, outcomeOf, silentKeys, type Write } from "./outcome.js";
import { Probe } from "./probe.js";
import { startProxy, type Command } from "./programs.js";
import { clientName, type Schedule } from "./schedule.js";
import { guest, password, revisionOf, StoreProbe, type Endpoint, type Revocation } from "./store-probe.js";
import type { Result } from "./verdict.js";

/** The keys hold ConfigMaps, so that kube-apiserver can read and watch them like the other clients. */
const keyOf = (name: "busy" | "quiet"): string => `/registry/configmaps/default/${name}`;

/** The flags of the Helm chart, which include those of the Debian package. */
const packagedFlags = [
  "--rejoin-after-loss",
  "--wait-for-peers",
  "--check-membership",
  "--contain-growth",
  "--max-learners=4",
  "--auto-maintenance",
];

/** With passwords, a client of etcd's gRPC proxy sometimes hangs in its start. The run then starts again. */
const clientStepMsMax = 90_000 * patience;

export class Deployment {
  readonly server: "ours" | "etcd";
  readonly #schedule: Schedule;
  readonly #etcd: string;
  readonly #cleanups: (() => Promise<unknown>)[] = [];
  readonly #probes: Probe[] = [];
  /** Every process that a member has had. */
  readonly #processes: Member[] = [];
  readonly #failedMembers = new Set<ClusterMember>();
  #machines: SickCluster | undefined;
  #headers: Record<string, string> = {};
  #writes: Write[] = [];
  #locks: readonly string[] = [];
  #stores: readonly StoreProbe[] = [];
  #revocation: Revocation | undefined;
  #compactRevision = 0;
  #startMs = 0;

  /** `etcd` is the path of etcd's program, which is also the gRPC proxy of both clusters. */
  constructor(server: "ours" | "etcd", schedule: Schedule, etcd: string) {
    this.server = server;
    this.#schedule = schedule;
    this.#etcd = etcd;
  }

  get machines(): SickCluster {
    return this.#machines!;
  }

  get members(): readonly ClusterMember[] {
    return this.machines.cluster.members;
  }

  /** Holds the files of the clients and proxies. */
  get directory(): string {
    return dirname(this.members[0]!.dataDir);
  }

  /** The flags with which etcdctl is authorized. */
  get userFlags(): readonly string[] {
    return this.#schedule.hasPasswords ? [`--user=root:${password}`] : [];
  }

  get logOutput(): string {
    return this.#processes.map(({ port, log }) => `Member on port ${port}\n${log.join("\n")}\n`).join("\n");
  }

  /** Registers a function for `stop` to call. */
  after(cleanup: () => Promise<unknown>): void {
    this.#cleanups.unshift(cleanup);
  }

  async stop(): Promise<void> {
    for (const cleanup of this.#cleanups) await cleanup();
  }

  async startMembers(): Promise<void> {
    const { faults, leader, hasPasswords, isPackaged } = this.#schedule;
    const isOurs = this.server === "ours";
    const flags = [...(hasPasswords ? ["--bcrypt-cost=4"] : []), ...(isOurs && isPackaged ? packagedFlags : [])];
    this.#machines = await SickCluster.start(isOurs ? ourCommand() : [this.#etcd], flags);
    this.after(() => this.machines.stop());
    for (const member of this.members) this.#supervise(member);
    await this.machines.cluster.moveLeader(this.members[leader]!);
    // Each probe loads this process, which also carries the peer traffic.
    const faulty = this.members.slice(0, 1 + Math.max(...faults.map(({ member }) => member)));
    this.#stores = faulty.map((member) => new StoreProbe(this.#connect(member), hasPasswords));
    if (!hasPasswords) return;
    for (const name of ["root", guest]) {
      await this.call("Auth/UserAdd", { name, password });
      await this.call("Auth/UserGrantRole", { user: name, role: "root" });
    }
    await this.call("Auth/AuthEnable", {});
    this.#headers = { token: String((await this.call("Auth/Authenticate", { name: "root", password }))["token"]) };
  }

  /** Starts the clients, given the command of each one's adapter, and waits until their watches deliver events. */
  async startClients(commands: readonly Command[]): Promise<void> {
    const start = async (libraries: (library: string) => boolean): Promise<void> => {
      for (const [i, { library }] of this.#schedule.clients.entries())
        if (libraries(library)) this.#probes[i] = await this.#startClient(i, commands[i]!);
      await this.#untilEachClient("is ready", ({ isReady }) => isReady);
    };
    // The other clients take their leases only when the slow starters no longer compete for the processors.
    await start((library) => library === "apiserver");
    await start((library) => library === "jetcd");
    await start((library) => library !== "apiserver" && library !== "jetcd");
    const delivers = ({ isReady, history }: Probe): boolean =>
      isReady && new Set([...history.events.values()].map(({ key }) => key)).size === 2;
    await this.#untilEachClient("receives events", delivers, async () => {
      await Promise.all([this.write("busy"), this.write("quiet")]);
      await delay(200);
      // An etcd member can reject a watch whose token another member has just issued.
      for (const [i, probe] of this.#probes.entries()) {
        if (probe.history.endedWatches.length === 0) continue;
        await probe.stop();
        this.#probes[i] = await this.#startClient(i, commands[i]!);
      }
    });
    // A watch can resume at the compacted revision, so that must be at least two after the quiet key's.
    for (let i = 0; i < 2; i++) await until(() => this.write("busy"), `${this.server} accepts writes`);
    this.#compactRevision = this.#writes.at(-1)!.revision;
  }

  /**
   * Starts the period that is compared. It first compacts the history, so that a watch of the quiet key can resume
   * only if it has been told of later revisions. Returns what has disturbed the start, as on a busy machine.
   */
  async begin(): Promise<string[]> {
    await this.#untilEachClient("completes calls", ({ history: { calls } }) =>
      calls.some(({ response, error }) => (response ?? error) !== undefined),
    );
    await until(() => this.#stores.every(({ isReady }) => isReady), `each member of ${this.server} serves its probe`);
    try {
      await this.call("KV/Compact", { revision: String(this.#compactRevision) });
    } catch (error) {
      if (!(error as Error).message.includes("request timed out")) throw error;
      return [`${this.server}: the compaction has timed out`];
    }
    const { leader, header } = await this.call("Maintenance/Status", {}, this.members[this.#schedule.leader]);
    this.#locks = await this.#lockKeys();
    const problems = this.#probes.flatMap(({ history, settings }, i) => {
      const client = this.#schedule.clients[i]!;
      const hasLock = settings.LOCK === "" || this.#locks.some((key) => key.includes(settings.LOCK));
      const errors = history.calls.flatMap(({ error }) => error ?? []).slice(0, 1);
      const losses = [
        ...errors,
        ...history.lostLeases.map(({ reason }) => reason),
        ...history.endedWatches.map(({ reason }) => `a watch ended: ${reason}`),
      ];
      return [...losses, ...(hasLock ? [] : ["the lock is gone"])].map((loss) => `${clientName(client)}: ${loss}`);
    });
    if (leader !== (header as JsonObject)["member_id"]) problems.push("the leader has changed");
    return problems.map((problem) => `${this.server}: ${problem}`);
  }

  markStart(): void {
    this.#writes = [];
    this.#startMs = performance.now();
  }

  /** Calls the member that has no fault, or another one. */
  call(path: string, request: JsonObject, member = this.members[2]!): Promise<JsonObject> {
    return callAt(member.clientPort, path, request, { ...this.#headers, "grpc-timeout": "30S" });
  }

  /** Writes a watched key, and returns whether the write was acknowledged. */
  async write(name: "busy" | "quiet"): Promise<boolean> {
    const key = keyOf(name);
    const metadata = { name, namespace: "default", uid: name };
    const value = JSON.stringify({ apiVersion: "v1", kind: "ConfigMap", metadata });
    const response = await this.call("KV/Put", { key: base64(key), value: base64(value) }).catch(() => null);
    if (response !== null) this.#writes.push({ key, revision: revisionOf(response), atMs: performance.now() });
    return response !== null;
  }

  /** Makes each client send one call. */
  callClients(): void {
    for (const probe of this.#probes) probe.call();
  }

  probeStores(): void {
    for (const store of this.#stores) void store.round();
  }

  /** Revokes the guest's role, as soon as the cluster accepts writes. */
  async revokeGuest(): Promise<void> {
    // An attempt that has timed out may still take effect.
    const isRevoked = (): Promise<boolean> =>
      this.call("Auth/UserRevokeRole", { name: guest, role: "root" }).then(
        () => true,
        ({ message }: Error) => message.includes("role is not granted"),
      );
    await until(isRevoked, `${this.server} revokes a role`);
    const atMs = performance.now();
    await until(async () => {
      const response = await this.call("KV/Put", { key: base64("revoked") }).catch(() => null);
      if (response !== null) this.#revocation = { atMs, revision: revisionOf(response) };
      return response !== null;
    }, `${this.server} accepts writes`);
  }

  /** Starts a member again if its process has exited. */
  revive(member: ClusterMember): void {
    if (!member.member!.hasExited) return;
    member.relaunch();
    this.#supervise(member);
  }

  /** Returns the members that do not serve. It restarts those that have exited, as a service manager would. */
  async unreadyMembers(): Promise<ClusterMember[]> {
    const isReady = async (member: ClusterMember): Promise<boolean> => {
      this.revive(member);
      const url = `http://127.0.0.1:${member.clientPort}/readyz/linearizable_read`;
      return fetch(url, { signal: AbortSignal.timeout(callTimeoutMs) }).then(
        async (response) => (await response.text(), response.ok),
        () => false,
      );
    };
    const ready = await Promise.all(this.members.map(isReady));
    return this.members.filter((_, i) => !ready[i]);
  }

  /** Whether every call has completed, and every open watch has delivered the last write. */
  get isSettled(): boolean {
    const sinceMs = performance.now() - callTimeoutMs;
    return this.#probes.every(
      ({ history }) =>
        silentKeys(history, this.#writes).length === 0 &&
        history.calls.every(({ sentMs, response, error }) => (response ?? error) !== undefined || sentMs < sinceMs),
    );
  }

  async result(): Promise<Result> {
    const period = { startMs: this.#startMs, endMs: performance.now(), writes: [...this.#writes] };
    const kept = await this.#lockKeys();
    const outcomes = this.#probes.map(({ isReady, history, settings }) => {
      assert.ok(isReady);
      const keys = this.#locks.filter((key) => settings.LOCK !== "" && key.includes(settings.LOCK));
      // A waiter whose watch has ended deletes its own key. That counts as an ended watch.
      const hasStoppedWaiting = history.endedWatches.some(({ key }) => key === "lock");
      const hasLostLock = (hasStoppedWaiting ? keys.slice(0, 1) : keys).some((key) => !kept.includes(key));
      return outcomeOf(history, period, keyOf("busy"), hasLostLock);
    });
    const stores = this.#stores.map((store) => store.outcome(period, this.#revocation));
    return {
      outcomes,
      stores,
      failedMembers: new Set([...(await this.unreadyMembers()), ...this.#failedMembers]).size,
    };
  }

  async #untilEachClient(what: string, isDone: (probe: Probe) => boolean, step?: () => Promise<void>): Promise<void> {
    const pending = (): string[] =>
      this.#probes.flatMap((probe, i) => (isDone(probe) ? [] : [clientName(this.#schedule.clients[i]!)]));
    await until(
      async () => (await step?.(), pending().length === 0),
      () => `${pending().join(", ")} ${what} on ${this.server}`,
      clientStepMsMax,
    );
  }

  async #startClient(index: number, command: Command): Promise<Probe> {
    const client = this.#schedule.clients[index]!;
    const { directory } = this;
    const endpoints = client.members.map((i) => `127.0.0.1:${this.members[i]!.clientPort}`);
    const proxy = client.proxy && (await startProxy(this, client.proxy, endpoints, { etcd: this.#etcd, directory }));
    // etcd's gRPC proxy renews leases without the client's token, which both servers reject.
    const canHoldLock =
      client.library !== "apiserver" && !(client.proxy === "grpc-proxy" && this.#schedule.hasPasswords);
    const probe = new Probe(command, {
      ENDPOINTS: proxy ?? endpoints.join(),
      PASSWORD: this.#schedule.hasPasswords ? password : "",
      BUSY_KEY: keyOf("busy"),
      QUIET_KEY: keyOf("quiet"),
      OWN_KEY: `own/${index}`,
      LOCK: canHoldLock ? `locks/${randomUUID()}` : "",
      TTL_SECONDS: String(leaseTtlMs / 1000),
      TIMEOUT_SECONDS: String(callTimeoutMs / 1000),
      DIRECTORY: directory,
    });
    this.after(() => probe.stop());
    return probe;
  }

  #connect({ clientPort }: ClusterMember): Endpoint {
    const client = new GrpcClient(clientPort);
    this.after(() => Promise.resolve(client.close()));
    const call: Endpoint["call"] = (path, request, token) =>
      callOn(client, path, request, { "grpc-timeout": `${callTimeoutMs}m`, ...(token !== undefined && { token }) });
    return Object.assign(client, { call });
  }

  /** Returns the keys of all locks. A holder's key precedes that of its waiter. */
  async #lockKeys(): Promise<string[]> {
    const { kvs } = await this.call("KV/Range", { key: base64("locks/"), range_end: base64("locks0") });
    return ((kvs ?? []) as JsonObject[])
      .toSorted((a, b) => Number(a["create_revision"]) - Number(b["create_revision"]))
      .map(({ key }) => Buffer.from(String(key), "base64").toString());
  }

  #supervise(member: ClusterMember): void {
    this.#processes.push(member.member!);
    void member.member!.exited.then(({ code, signal }) => {
      if (code !== 0 && signal !== "SIGKILL" && signal !== "SIGTERM") this.#failedMembers.add(member);
    });
  }
}
