/** An existing etcd-ts or etcd cluster, accessed through its endpoints. */
import { setTimeout as delay } from "node:timers/promises";
import { base64, type JsonObject } from "../../../test/support/index.js";
import { callMember, SystemUnderTest, type Destination, type Target } from "../system-under-test.js";
import type { Endpoint } from "./endpoint.js";

/** Prefix of all keys that the benchmark writes. */
export const prefix = "etcd-ts-bench/";

export interface RunningMember extends Endpoint {
  readonly id: string;
  readonly isLeader: boolean;
  readonly version: string;
  readonly dbBytes: number;
  /** The database's quota, or 0 if the server does not report it. */
  readonly quotaBytes: number;
}

/** Number of keys per delete request. Deleting all keys at once would stall the cluster's other clients. */
const deleteBatchKeys = 5000;
const retryMs = 500;
/** Timeout for a status request. A live member responds much sooner. */
const statusTimeoutMs = 10_000;
/** Maximum number of retries: enough for a cluster that has lost its leader to elect a new one. */
const retriesMax = 60;

export class RunningCluster extends SystemUnderTest {
  readonly name = "the cluster";
  readonly pids = [];
  readonly #endpoints: readonly Endpoint[];
  members: readonly RunningMember[] = [];

  private constructor(endpoints: readonly Endpoint[]) {
    super();
    this.#endpoints = endpoints;
  }

  /**
   * Connects to the cluster. Throws if an endpoint does not respond, or if the endpoints are not distinct members of
   * one cluster.
   */
  static async connect(endpoints: readonly Endpoint[]): Promise<RunningCluster> {
    const cluster = new RunningCluster(endpoints);
    await cluster.refresh();
    return cluster;
  }

  /** The member that `call` uses: the leader if it is among the endpoints, otherwise the first one. */
  get #preferredMember(): RunningMember {
    return this.members.find(({ isLeader }) => isLeader) ?? this.members[0]!;
  }
  override get host(): string {
    return this.#preferredMember.host;
  }
  get port(): number {
    return this.#preferredMember.port;
  }

  /** Queries the status of all endpoints to update their identities and roles. */
  async refresh(): Promise<void> {
    const statuses = await Promise.all(this.#endpoints.map(readStatus));
    this.members = statuses.map(({ member }) => member);
    if (new Set(statuses.map(({ clusterId }) => clusterId)).size > 1) {
      throw new Error("--endpoints: the endpoints belong to different clusters");
    }
    if (new Set(this.members.map(({ id }) => id)).size < this.members.length) {
      throw new Error("--endpoints: two endpoints refer to the same member");
    }
  }

  has(destination: Destination): boolean {
    return destination === "all" || this.members.some(({ isLeader }) => isLeader === (destination === "leader"));
  }

  async target(destination: Destination): Promise<Target> {
    await this.refresh();
    const { members } = this;
    const loaded =
      destination === "all" ? members : members.filter(({ isLeader }) => isLeader === (destination === "leader"));
    if (loaded.length === 0) throw new Error(`no endpoint is currently a ${destination}`);
    const addresses = loaded.map(({ host, port }) => `${host}:${port}`);
    return { address: (destination === "all" ? addresses : addresses.slice(0, 1)).join(), pids: [] };
  }

  /** Counts the keys outside the benchmark's prefix. */
  async countOtherKeys(): Promise<number> {
    const count = async (from: string, to: string): Promise<number> => {
      const request = { key: base64(from), range_end: base64(to), count_only: true };
      return Number((await this.call("KV/Range", request))["count"] ?? 0);
    };
    return (await count("\0", "\0")) - (await count(prefix, endOf(prefix)));
  }

  /**
   * Checks that all members have the same data. Use it only on a cluster with little other data, because each member
   * reads its whole database.
   */
  async check(): Promise<void> {
    const revision = String(await this.revision());
    const hashes = await Promise.all(
      this.members.map((member) => withRetries(() => callMember(member, "Maintenance/HashKV", { revision }))),
    );
    if (new Set(hashes.map(({ hash }) => hash)).size > 1) throw new Error(`members differ at revision ${revision}`);
  }

  /** Deletes the benchmark's keys: those numbered below `keys` in batches, then anything else under `prefix`. */
  async clean(keys: number): Promise<void> {
    const key = (number: number): string => `${prefix}${String(number).padStart(12, "0")}`;
    for (let from = 0; from < keys; from += deleteBatchKeys) await this.#delete(key(from), key(from + deleteBatchKeys));
    await this.#delete(prefix, endOf(prefix));
  }

  async #delete(from: string, to: string): Promise<void> {
    // Try the members in rotation, because one may have gone down.
    await withRetries((tries) =>
      callMember(this.members[tries % this.members.length]!, "KV/DeleteRange", {
        key: base64(from),
        range_end: base64(to),
      }),
    );
  }

  /** Does nothing: the benchmark did not start these servers. */
  async stop(): Promise<void> {}
  async discard(): Promise<void> {}
}

const endOf = (start: string): string =>
  `${start.slice(0, -1)}${String.fromCharCode(start.charCodeAt(start.length - 1) + 1)}`;

async function withRetries<T>(call: (tries: number) => Promise<T>): Promise<T> {
  for (let tries = 0; ; tries++) {
    try {
      return await call(tries);
    } catch (error) {
      if (tries === retriesMax) throw error;
      await delay(retryMs);
    }
  }
}

async function readStatus(endpoint: Endpoint): Promise<{ member: RunningMember; clusterId: string }> {
  const response = await callMember(endpoint, "Maintenance/Status", {}, statusTimeoutMs).catch((error: Error) => {
    throw new Error(`${endpoint.name} does not respond: ${error.message}`);
  });
  const header = response["header"] as JsonObject;
  const id = String(header["member_id"]);
  const number = (name: string): number => Number(response[name] ?? 0);
  const member = {
    ...endpoint,
    id,
    isLeader: response["leader"] === id,
    version: String(response["version"]),
    dbBytes: number("dbSize"),
    quotaBytes: number("dbSizeQuota"),
  };
  return { member, clusterId: String(header["cluster_id"]) };
}
