/** An existing etcd-ts or etcd cluster, accessed through its endpoints. */
import { setTimeout as delay } from "node:timers/promises";
import { ErrCompacted, ErrLeaseNotFound, ErrPermissionDenied } from "../../../src/proto/errors/index.js";
import type { ConnectionSettings } from "../../../src/tools/etcdctl/index.js";
import { base64, type JsonObject } from "../../../test/support/index.js";
import type { Metrics } from "../metrics.js";
import { SystemUnderTest, type Destination, type Target } from "../system-under-test.js";
import type { Endpoint } from "./endpoint.js";
import { MemberClient } from "./member-client.js";
import { isLoadKey, isOwnKey, ownRange, prefix } from "./own-keys.js";
import { renewedTokens } from "./tokens.js";

export interface RunningMember extends Endpoint {
  readonly id: string;
  readonly isLeader: boolean;
  readonly version: string;
  readonly dbBytes: number;
  /** The size of the database without its free pages. */
  readonly usedBytes: number;
  /** NaN if the member does not report it. */
  readonly quotaBytes: number;
  readonly term: number;
}

/** Number of keys per list or delete request. Deleting all keys at once would stall the cluster's other clients. */
const deleteBatchKeys = 5000;
const retryMs = 500;
/** Timeout for a status request or a delete. A live member responds much sooner. */
const shortTimeoutMs = 10_000;
/** Maximum time to retry a request: enough for a cluster that has lost its leader to elect a new one. */
const retryMsMax = 30_000;
const compactionTimeoutMs = 3_600_000;
const roundTripSamples = 7;

export class RunningCluster extends SystemUnderTest {
  readonly name = "the cluster";
  readonly pids = [];
  readonly #settings: ConnectionSettings;
  /** One client for each of `members`, in the same order. */
  readonly clients: readonly MemberClient[];
  members: readonly RunningMember[] = [];
  /** Whether the history from before the run has writes of other clients. */
  hasOtherHistory = false;
  /** Index of the client with which `callAnyMember` last succeeded. */
  #respondingIndex = 0;

  private constructor(endpoints: readonly Endpoint[], settings: ConnectionSettings) {
    super();
    this.#settings = settings;
    this.clients = endpoints.map((endpoint) => new MemberClient(endpoint, settings));
  }

  /**
   * Connects to the cluster. Throws if an endpoint does not respond or rejects the credentials, or if the endpoints are
   * not distinct members of one cluster.
   */
  static async connect(endpoints: readonly Endpoint[], settings: ConnectionSettings): Promise<RunningCluster> {
    const cluster = new RunningCluster(endpoints, settings);
    try {
      await Promise.all(cluster.clients.map((client) => client.connect()));
      await cluster.refresh();
    } catch (error) {
      cluster.close();
      throw error;
    }
    return cluster;
  }

  close(): void {
    for (const client of this.clients) client.close();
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

  #clientOf(member: RunningMember): MemberClient {
    return this.clients[this.members.indexOf(member)]!;
  }

  override call(path: string, request: JsonObject): Promise<JsonObject> {
    return this.#clientOf(this.#preferredMember).call(path, request);
  }

  /** Makes an idempotent call. It tries the members in rotation, because one may have gone down. */
  callAnyMember(path: string, request: JsonObject): Promise<JsonObject> {
    const first = this.#respondingIndex;
    return withRetries(async (tries) => {
      const index = (first + tries) % this.clients.length;
      const response = await this.clients[index]!.call(path, request, shortTimeoutMs);
      this.#respondingIndex = index;
      return response;
    });
  }

  /** Reads a key under `prefix`, because the user may have no permission for any other. */
  override async revision(): Promise<number> {
    const { header } = await this.call("KV/Range", { key: base64(prefix) });
    return Number((header as JsonObject)["revision"]);
  }

  /** Writes the key that the gets read. */
  putFirstKey(valueBytes: number): Promise<void> {
    return this.put(keyOf(0), new Uint8Array(valueBytes).fill(97));
  }

  /** Returns how much longer a linearizable read takes than a serializable one, which needs no other member. */
  async measureReadIndexMs(member: RunningMember): Promise<number> {
    const linearizableMs = await this.fastestReadMs(member, { serializable: false });
    return Math.max(0, linearizableMs - (await this.fastestReadMs(member, { serializable: true })));
  }

  async fastestReadMs(member: RunningMember, { serializable }: { readonly serializable: boolean }): Promise<number> {
    let fastest = Infinity;
    for (let i = 0; i < roundTripSamples; i++) {
      const startMs = performance.now();
      await this.#clientOf(member).call("KV/Range", { key: base64(prefix), serializable });
      fastest = Math.min(fastest, performance.now() - startMs);
    }
    return fastest;
  }

  /** Returns the metrics of each of `members`. */
  readMetrics(): Promise<Metrics[]> {
    return Promise.all(this.clients.map((client) => client.readMetrics()));
  }

  /** Queries the status of all endpoints to update their identities and roles. */
  async refresh(): Promise<void> {
    const statuses = await Promise.all(this.clients.map(readStatus));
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
    const chosen = destination === "all" ? loaded : loaded.slice(0, 1);
    const client = this.#clientOf(chosen[0]!);
    const token = this.#settings.token ?? (await client.login());
    return {
      address: chosen.map(({ host, port }) => `${host}:${port}`).join(),
      pids: [],
      ...(client.endpoint.isSecure && { tls: tlsArguments(chosen, this.#settings) }),
      ...(token !== null && { tokens: (signal) => renewedTokens(token, client, signal) }),
    };
  }

  /** Throws if the user may not read and write the keys under `prefix`. It changes nothing. */
  async checkPermission(): Promise<void> {
    const range = { key: base64(prefix), range_end: base64(endOf(prefix)) };
    // A transaction without comparisons succeeds, but the server authorizes its failure branch too.
    const failure = [{ request_range: range }, { request_delete_range: range }];
    if ((await ifPermitted(this.call("KV/Txn", { failure }))) !== null) return;
    throw new Error(
      `the user may not read and write the benchmark's keys; run etcdctl role grant-permission ROLE readwrite ${prefix} --prefix`,
    );
  }

  async countKeys(from: string, to: string): Promise<number> {
    const request = { key: base64(from), range_end: base64(to), count_only: true };
    return Number((await this.callAnyMember("KV/Range", request))["count"] ?? 0);
  }

  async countKeysOutsideOwnRange(): Promise<number> {
    return (await this.countKeys("\0", ownRange[0])) + (await this.countKeys(ownRange[1], "\0"));
  }

  /** Counts the keys that the benchmark did not write. Returns null if the user may not read them all. */
  async countOtherKeys(): Promise<number | null> {
    let count = await ifPermitted(this.countKeysOutsideOwnRange());
    if (count === null) return null;
    for await (const keys of this.#listKeys(...ownRange)) count += keys.filter((key) => !isOwnKey(key)).length;
    return count;
  }

  async hasLoadKeys(): Promise<boolean> {
    for await (const keys of this.#listKeys(...ownRange)) if (keys.some(isLoadKey)) return true;
    return false;
  }

  /** Yields the keys of a range in batches, with one character for each byte. */
  async *#listKeys(from: string, to: string): AsyncGenerator<string[]> {
    for (let start = from; ;) {
      const request = { ...rangeOf(start, to), keys_only: true, limit: String(deleteBatchKeys) };
      const { kvs, more } = await this.callAnyMember("KV/Range", request);
      const keys = ((kvs ?? []) as JsonObject[]).map(({ key }) => atob(key as string));
      yield keys;
      if (more !== true) return;
      start = `${keys.at(-1)!}\0`;
    }
  }

  /**
   * Checks that all members have the same data. Use it only on a cluster with little other data, because each member
   * reads its whole database.
   */
  async check(): Promise<void> {
    const revision = String(await this.revision());
    const hashes = await ifPermitted(
      Promise.all(this.clients.map((client) => withRetries(() => client.call("Maintenance/HashKV", { revision })))),
    );
    if (hashes === null)
      console.error("bench: skipped the comparison of the members' hashes, which requires the root role");
    else if (new Set(hashes.map(({ hash }) => hash)).size > 1)
      throw new Error(`members differ at revision ${revision}`);
  }

  /** Discards the history of all keys. Returns false if the revision was compacted already. */
  compact(revision: number, { physical }: { readonly physical: boolean }): Promise<boolean> {
    const request = { revision: String(revision), physical };
    return succeeds(
      this.#clientOf(this.#preferredMember).call("KV/Compact", request, compactionTimeoutMs),
      ErrCompacted,
    );
  }

  /** Discards the history, unless the cluster holds other keys or their history. Returns whether it did. */
  async compactIfEmpty({ physical = false } = {}): Promise<boolean> {
    // Read first, so that a key that is written after the count is not affected.
    const revision = await this.revision();
    if (this.hasOtherHistory || (await this.countOtherKeys()) !== 0) return false;
    const compacted = await ifPermitted(this.compact(revision, { physical }));
    if (compacted === null) console.error("bench: skipped the compaction, which requires the root role");
    return compacted !== null;
  }

  /** Deletes the load's keys in a range, including those of earlier runs. It leaves out any other key between them. */
  async clean([from, to]: readonly [string, string] = ownRange): Promise<void> {
    for await (const keys of this.#listKeys(from, to)) {
      let first: string | undefined;
      for (const [i, key] of keys.entries()) {
        if (!isLoadKey(key)) continue;
        first ??= key;
        if (isLoadKey(keys[i + 1] ?? "")) continue;
        await this.callAnyMember("KV/DeleteRange", rangeOf(first, `${key}\0`));
        first = undefined;
      }
    }
  }

  /** Does nothing: the benchmark did not start these servers. */
  async stop(): Promise<void> {}
  async discard(): Promise<void> {}
}

const rangeOf = (from: string, to: string): JsonObject => ({ key: btoa(from), range_end: btoa(to) });

const keyOf = (number: number): string => `${prefix}${String(number).padStart(12, "0")}`;

const endOf = (start: string): string =>
  `${start.slice(0, -1)}${String.fromCharCode(start.charCodeAt(start.length - 1) + 1)}`;

/** Returns the load generator's TLS arguments for these endpoints. */
function tlsArguments(endpoints: readonly Endpoint[], { files, tls }: ConnectionSettings): Record<string, string> {
  return {
    "server-name": endpoints.map(({ serverName }) => serverName).join(),
    ...Object.fromEntries(Object.entries(files).filter(([, path]) => path !== "")),
    ...(tls?.skipVerify === true && { "skip-verify": "1" }),
  };
}

/** Returns whether a call has failed with this error of the server. etcd's gRPC proxy keeps only its message. */
const isCausedBy = (error: unknown, { message }: { readonly message: string }): boolean =>
  ((error as Error).cause as Error | undefined)?.message === message;

const isDenied = (error: unknown): boolean => isCausedBy(error, ErrPermissionDenied);

/** Resolves to null if the server denies permission. */
export async function ifPermitted<T>(call: Promise<T>): Promise<T | null> {
  try {
    return await call;
  } catch (error) {
    if (isDenied(error)) return null;
    throw error;
  }
}

/** Resolves to false if the call fails with this error of the server. */
export async function succeeds(call: Promise<unknown>, error: { readonly message: string }): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (thrown) {
    if (isCausedBy(thrown, error)) return false;
    throw thrown;
  }
}

async function withRetries<T>(call: (tries: number) => Promise<T>): Promise<T> {
  const deadline = performance.now() + retryMsMax;
  for (let tries = 0; ; tries++) {
    try {
      return await call(tries);
    } catch (error) {
      const isFinal = isDenied(error) || isCausedBy(error, ErrLeaseNotFound);
      if (performance.now() >= deadline || isFinal) throw error;
      await delay(retryMs);
    }
  }
}

async function readStatus(client: MemberClient): Promise<{ member: RunningMember; clusterId: string }> {
  const response = await client.call("Maintenance/Status", {}, shortTimeoutMs);
  const header = response["header"] as JsonObject;
  const id = String(header["member_id"]);
  const number = (name: string): number => Number(response[name] ?? 0);
  const member = {
    ...client.endpoint,
    id,
    isLeader: response["leader"] === id,
    version: String(response["version"]),
    dbBytes: number("dbSize"),
    usedBytes: number("dbSizeInUse") || number("dbSize"),
    quotaBytes: number("dbSizeQuota") > 0 ? number("dbSizeQuota") : await client.quotaBytes(),
    term: number("raftTerm"),
  };
  return { member, clusterId: String(header["cluster_id"]) };
}
