/**
 * Generates client load on a whole cluster. Each call goes to a random member, so a write acknowledged by one member
 * must be visible on the others. Every call is recorded with its times and response, for check-calls.ts.
 */
import { setTimeout as delay } from "node:timers/promises";
import { base64, decodeMessage, encodeMessage, frame, GrpcClient, hangMs, Prng } from "../../support/index.js";
import type { Json, JsonObject } from "../../support/index.js";
import type { Change, KeyState } from "../history.js";
import type { Call, CallResponse, ClientLibrary } from "./call.js";

export interface LoadOptions {
  /** Returns the client ports of the members that can currently be called. */
  readonly ports: () => readonly number[];
  readonly seed: number;
  readonly workers: number;
  /** If set, every other worker uses the client library. */
  readonly library?: ClientLibrary | undefined;
  /** Maximum pause between two calls of one worker. 0 means no pause. */
  readonly pauseMsMax?: number;
  /** Maximum size of the occasional large values. */
  readonly largeBytesMax?: number;
}

/** Timeout of a call, whose member may be partitioned. The outcome of a call that times out is unknown. */
const callTimeoutMs = 8_000;

const keys = Array.from({ length: 24 }, (_, i) => `shared/${String(i).padStart(2, "0")}`);

const text = (value: Json | undefined): string => Buffer.from(String(value ?? ""), "base64").toString();

const keyStateOf = (kv: JsonObject): KeyState => ({
  key: text(kv["key"]),
  value: text(kv["value"]),
  create: Number(kv["create_revision"]),
  mod: Number(kv["mod_revision"]),
  version: Number(kv["version"]),
});

/** Returns the range end for all keys that start with `prefix`, whose last character must be plain ASCII. */
const prefixEnd = (prefix: string): string =>
  prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);

const putOf = ({ key, value }: { key: string; value: string }): JsonObject => ({
  key: base64(key),
  value: base64(value),
});

const rangeOf = ({ reads, isSerializable }: Call): JsonObject => ({
  key: base64(reads!.key),
  range_end: reads!.isPrefix ? base64(prefixEnd(reads!.key)) : "",
  serializable: isSerializable,
});

const opOf = (change: Change): JsonObject =>
  change.kind === "put" ? { request_put: putOf(change) } : { request_delete_range: { key: base64(change.key) } };

const txnOf = (call: Call): JsonObject => ({
  compare:
    call.guard === null
      ? []
      : [{ result: 0, target: 2, key: base64(call.guard.key), mod_revision: String(call.guard.revision) }],
  success: call.changes.map(opOf),
  failure: call.reads === null ? [] : [{ request_range: rangeOf(call) }],
});

type Method = "Put" | "Range" | "DeleteRange" | "Txn";

const requestOf = (call: Call): readonly [Method, JsonObject] => {
  const [first, second] = call.changes;
  if (first === undefined) return ["Range", rangeOf(call)];
  if (second !== undefined || call.guard !== null) return ["Txn", txnOf(call)];
  return first.kind === "put" ? ["Put", putOf(first)] : ["DeleteRange", { key: base64(first.key) }];
};

const responseOf = (method: Method, plain: JsonObject): CallResponse => {
  const revision = Number((plain["header"] as JsonObject)["revision"]);
  const [inner] = (plain["responses"] ?? []) as JsonObject[];
  const range = method === "Range" ? plain : (inner?.["response_range"] as JsonObject | undefined);
  const found = range === undefined ? null : ((range["kvs"] ?? []) as JsonObject[]).map(keyStateOf);
  const hasDeleted = method === "DeleteRange" && (plain["deleted"] ?? "0") !== "0";
  return { revision, hasChanged: method === "Put" || plain["succeeded"] === true || hasDeleted, found };
};

export class ClusterLoad {
  readonly calls: Call[] = [];
  readonly #options: LoadOptions;
  readonly #clients = new Map<number, GrpcClient>();
  /** The last mod revision that the workers have seen for each key. Guards use it, so that some of them hold. */
  readonly #knownModRevisions = new Map<string, number>();
  readonly #running: Promise<unknown>;
  #acknowledgedWrites = 0;
  #isStopped = false;
  #wake: (() => void)[] = [];

  constructor(options: LoadOptions) {
    this.#options = options;
    this.#running = Promise.all(Array.from({ length: options.workers }, (_, worker) => this.#work(worker)));
  }

  get acknowledgedWrites(): number {
    return this.#acknowledgedWrites;
  }

  /** Waits until `count` more writes have been acknowledged. `during` describes the phase, for the timeout error. */
  async progress(count: number, during: string): Promise<void> {
    const goal = this.#acknowledgedWrites + count;
    const end = performance.now() + hangMs;
    while (this.#acknowledgedWrites < goal) {
      if (performance.now() > end)
        throw new Error(
          `${during}: only ${this.#acknowledgedWrites + count - goal} of ${count} writes within ${hangMs} ms`,
        );
      await Promise.race([new Promise<void>((resolve) => this.#wake.push(resolve)), delay(1000)]);
    }
  }

  /** Stops the workers and waits until no call is in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
    for (const client of this.#clients.values()) client.close();
  }

  async #work(worker: number): Promise<void> {
    const { seed, ports, pauseMsMax = 0 } = this.#options;
    const library = worker % 2 === 1 ? this.#options.library : undefined;
    const prng = new Prng((seed ^ Math.imul(worker + 1, 0x9e3779b9)) >>> 0);
    for (let n = 0; !this.#isStopped; n++) {
      const port = library === undefined ? prng.pick(ports()) : 0;
      const call: Call = { ...this.#choose(prng, `${worker}-${n}`), port, begin: performance.now() };
      this.calls.push(call);
      await (library === undefined ? this.#send(call) : this.#sendThrough(library, call));
      // Back off after a failure: if the member is down, the next call would fail immediately too.
      await delay(call.response === null ? 20 : prng.below(pauseMsMax + 1));
    }
  }

  #choose(prng: Prng, id: string): Omit<Call, "port" | "begin"> {
    const key = prng.pick(keys);
    const value = prng.oneIn(20) ? `${id}/${"x".repeat(prng.between(500, this.#options.largeBytesMax ?? 20_000))}` : id;
    const put: Change = { kind: "put", key, value };
    const marker: Change = { kind: "put", key: `unique/${id}`, value: id };
    const common = { id, changes: [], guard: null, reads: null, isSerializable: false, end: Infinity, response: null };
    switch (prng.weighted({ put: 30, delete: 6, txn: 10, guarded: 14, read: 25, list: 5, serializable: 10 })) {
      case "put":
        return { ...common, changes: [put] };
      case "delete":
        return { ...common, changes: [{ kind: "delete", key }] };
      case "txn": {
        const other = prng.pick(keys.filter((each) => each !== key));
        return { ...common, changes: [marker, put, { kind: "delete", key: other }] };
      }
      case "guarded": {
        const guard = { key, revision: this.#knownModRevisions.get(key) ?? 0 };
        return { ...common, changes: [put], guard, reads: { key, isPrefix: false } };
      }
      case "read":
        return { ...common, reads: { key, isPrefix: false } };
      case "list":
        return { ...common, reads: { key: "shared/", isPrefix: true } };
      case "serializable":
        return { ...common, reads: { key, isPrefix: false }, isSerializable: true };
    }
  }

  async #send(call: Call): Promise<void> {
    const [method, request] = requestOf(call);
    const body = frame(encodeMessage(`etcdserverpb.${method}Request`, request));
    const client = this.#clientOf(call.port);
    const reply = await client
      .raw({ path: `/etcdserverpb.KV/${method}`, body, guardMs: callTimeoutMs })
      .catch(() => null);
    const [message] = reply?.messages ?? [];
    if (reply?.status !== 0 || message === undefined) return;
    call.end = performance.now();
    call.response = responseOf(method, decodeMessage(`etcdserverpb.${method}Response`, message).plain);
    this.#noteResponse(call, call.response);
  }

  async #sendThrough(library: ClientLibrary, call: Call): Promise<void> {
    const outcome = await library.send(call);
    // If a forgotten call was executed after all, the checker finds a revision that no call requested.
    if (outcome === "not executed") this.calls.splice(this.calls.indexOf(call), 1);
    if (typeof outcome === "string") return;
    call.end = performance.now();
    call.response = outcome;
    this.#noteResponse(call, outcome);
  }

  #noteResponse({ changes, reads }: Call, { revision, hasChanged, found }: CallResponse): void {
    if (found !== null && reads?.isPrefix === false) this.#knownModRevisions.set(reads.key, found[0]?.mod ?? 0);
    if (!hasChanged) return;
    for (const { kind, key } of changes) this.#knownModRevisions.set(key, kind === "put" ? revision : 0);
    this.#acknowledgedWrites++;
    for (const wake of this.#wake.splice(0)) wake();
  }

  #clientOf(port: number): GrpcClient {
    let client = this.#clients.get(port);
    if (client === undefined) this.#clients.set(port, (client = new GrpcClient(port)));
    return client;
  }
}
