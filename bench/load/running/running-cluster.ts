/** A cluster that runs already, of ours or of etcd, as its endpoints show it. */
import { setTimeout as delay } from "node:timers/promises";
import { base64, type JsonObject } from "../../../test/support/index.js";
import { callMember, Subject, type Place, type Target } from "../subject.js";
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
const deletedAtOnce = 5000;
const retryMs = 500;
/** A member that is there says so sooner. */
const answerMsMax = 10_000;
/** A cluster that has lost its leader has another one by then. */
const cleanTriesMax = 60;

export class RunningCluster extends Subject {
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
  get #asked(): RunningMember {
    return this.members.find(({ isLeader }) => isLeader) ?? this.members[0]!;
  }
  override get host(): string {
    return this.#asked.host;
  }
  get port(): number {
    return this.#asked.port;
  }

  /** Asks all members who they are, and who leads. */
  async refresh(): Promise<void> {
    const answers = await Promise.all(this.#endpoints.map(readStatus));
    this.members = answers.map(({ member }) => member);
    if (new Set(answers.map(({ clusterId }) => clusterId)).size > 1) {
      throw new Error("--endpoints: the endpoints belong to different clusters");
    }
    if (new Set(this.members.map(({ id }) => id)).size < this.members.length) {
      throw new Error("--endpoints: two endpoints refer to the same member");
    }
  }

  has(place: Place): boolean {
    return place === "all" || this.members.some(({ isLeader }) => isLeader === (place === "leader"));
  }

  async target(place: Place): Promise<Target> {
    await this.refresh();
    const { members } = this;
    const loaded = place === "all" ? members : members.filter(({ isLeader }) => isLeader === (place === "leader"));
    if (loaded.length === 0) throw new Error(`no endpoint is currently a ${place}`);
    const addresses = loaded.map(({ host, port }) => `${host}:${port}`);
    return { address: (place === "all" ? addresses : addresses.slice(0, 1)).join(), pids: [] };
  }

  /** Keys that are not the bench's. */
  async otherKeys(): Promise<number> {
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
      this.members.map((member) => retried(() => callMember(member, "Maintenance/HashKV", { revision }))),
    );
    if (new Set(hashes.map(({ hash }) => hash)).size > 1) throw new Error(`members differ at revision ${revision}`);
  }

  /** Deletes what the bench has put: keys below `prefix` with numbers below `keys`, and then any other one there. */
  async clean(keys: number): Promise<void> {
    const key = (number: number): string => `${prefix}${String(number).padStart(12, "0")}`;
    for (let from = 0; from < keys; from += deletedAtOnce) await this.#delete(key(from), key(from + deletedAtOnce));
    await this.#delete(prefix, endOf(prefix));
  }

  async #delete(from: string, to: string): Promise<void> {
    // Whoever answers: a member may be gone by now.
    await retried((tries) =>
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

async function retried<T>(call: (tries: number) => Promise<T>): Promise<T> {
  for (let tries = 0; ; tries++) {
    try {
      return await call(tries);
    } catch (error) {
      if (tries === cleanTriesMax) throw error;
      await delay(retryMs);
    }
  }
}

async function readStatus(endpoint: Endpoint): Promise<{ member: RunningMember; clusterId: string }> {
  const answer = await callMember(endpoint, "Maintenance/Status", {}, answerMsMax).catch((error: Error) => {
    throw new Error(`${endpoint.name} does not respond: ${error.message}`);
  });
  const header = answer["header"] as JsonObject;
  const id = String(header["member_id"]);
  const number = (name: string): number => Number(answer[name] ?? 0);
  const member = {
    ...endpoint,
    id,
    isLeader: answer["leader"] === id,
    version: String(answer["version"]),
    dbBytes: number("dbSize"),
    quotaBytes: number("dbSizeQuota"),
  };
  return { member, clusterId: String(header["cluster_id"]) };
}
