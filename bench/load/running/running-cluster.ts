/** A cluster that runs already, of ours or of etcd, as its endpoints show it. */
import { setTimeout as delay } from "node:timers/promises";
import { base64, type JsonObject } from "../../../test/support/index.js";
import { callMember, SystemUnderTest, type Destination, type Target } from "../system-under-test.js";
import type { Endpoint } from "./endpoint.js";

/** All that the bench writes is below it. */
export const prefix = "etcd-ts-bench/";

export interface RunningMember extends Endpoint {
  readonly id: string;
  readonly isLeader: boolean;
  readonly version: string;
  readonly dbBytes: number;
  /** Of the database; 0: the server does not say. */
  readonly quotaBytes: number;
}

/** Keys of a delete: one of all keys would hold up the cluster's other clients. */
const deleteBatchKeys = 5000;
const retryMs = 500;
/** A member that is there says so sooner. */
const statusTimeoutMs = 10_000;
/** A cluster that has lost its leader has another one by then. */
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

  /** Throws when an endpoint does not answer, or when they are not members of one cluster, each once. */
  static async connect(endpoints: readonly Endpoint[]): Promise<RunningCluster> {
    const cluster = new RunningCluster(endpoints);
    await cluster.refresh();
    return cluster;
  }

  /** The one that leads, if it is among them. */
  get #preferredMember(): RunningMember {
    return this.members.find(({ isLeader }) => isLeader) ?? this.members[0]!;
  }
  override get host(): string {
    return this.#preferredMember.host;
  }
  get port(): number {
    return this.#preferredMember.port;
  }

  /** Asks all members who they are, and who leads. */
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

  /** Keys that are not the bench's. */
  async countOtherKeys(): Promise<number> {
    const count = async (from: string, to: string): Promise<number> => {
      const request = { key: base64(from), range_end: base64(to), count_only: true };
      return Number((await this.call("KV/Range", request))["count"] ?? 0);
    };
    return (await count("\0", "\0")) - (await count(prefix, endOf(prefix)));
  }

  /** All members hold the same; for a cluster without much other data, as each has to read all that it holds. */
  async check(): Promise<void> {
    const revision = String(await this.revision());
    const hashes = await Promise.all(
      this.members.map((member) => withRetries(() => callMember(member, "Maintenance/HashKV", { revision }))),
    );
    if (new Set(hashes.map(({ hash }) => hash)).size > 1) throw new Error(`members differ at revision ${revision}`);
  }

  /** Deletes what the bench has put: keys below `prefix` with numbers below `keys`, and then any other one there. */
  async clean(keys: number): Promise<void> {
    const key = (number: number): string => `${prefix}${String(number).padStart(12, "0")}`;
    for (let from = 0; from < keys; from += deleteBatchKeys) await this.#delete(key(from), key(from + deleteBatchKeys));
    await this.#delete(prefix, endOf(prefix));
  }

  async #delete(from: string, to: string): Promise<void> {
    // Whoever answers: a member may be gone by now.
    await withRetries((tries) =>
      callMember(this.members[tries % this.members.length]!, "KV/DeleteRange", {
        key: base64(from),
        range_end: base64(to),
      }),
    );
  }

  /** They are not the bench's to end. */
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
