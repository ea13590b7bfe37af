/**
 * Base class for the server or cluster under test, with helpers that write to it and read its revision independently of
 * the load generator.
 */
import { setTimeout as sleep } from "node:timers/promises";
import {
  base64,
  decodeMessage,
  encodeMessage,
  etcdBinaries,
  frame,
  GrpcClient,
  ourCommand,
  rpcTypes,
  type JsonObject,
} from "../../test/support/index.js";

/** A server implementation, etcd-ts ("ours") or etcd, and the command that starts it. */
export interface Implementation {
  readonly name: "ours" | "etcd";
  readonly command: readonly string[];
}

/** Returns both implementations, building etcd if necessary. A `baseline` build of etcd-ts takes etcd's place. */
export async function findImplementations(baseline?: string): Promise<Record<Implementation["name"], Implementation>> {
  const ours = { name: "ours", command: ourCommand() } as const;
  if (baseline !== undefined) return { ours, etcd: { name: "ours", command: [baseline] } };
  const cached = await etcdBinaries();
  if (cached.kind === "skipped") throw new Error(`cannot build etcd: ${cached.reason}`);
  return { ours, etcd: { name: "etcd", command: [cached.binaries.etcd] } };
}

/** Where requests go in a cluster: to the leader, to one follower, or to all members. */
export type Destination = "leader" | "follower" | "all";

/** The addresses and processes that a generator loads. */
export interface Target {
  /** One or more `IP:port` addresses, separated by commas. */
  readonly address: string;
  /** The server processes whose CPU time is counted. */
  readonly pids: readonly number[];
  /** The processes that delay the traffic between members. Their CPU time counts neither for the servers nor as noise. */
  readonly relayPids?: readonly number[];
  /** With TLS, the load generator's arguments for it, such as `cert` and `key`; see native/loadgen. */
  readonly tls?: Readonly<Record<string, string>>;
  /** With authentication, yields the auth token and then each replacement, until `signal` is aborted. */
  readonly tokens?: (signal: AbortSignal) => AsyncIterable<string>;
}

const settleMs = 100;
/** Timeout for a call. Compacting ten million keys takes etcd many minutes. */
const callMsMax = 3_600_000;

/** The key that every range request reads: key number 0 in the load generator's format. */
export const rangeKey = "key/000000000000";

export abstract class SystemUnderTest {
  abstract readonly name: string;
  /** Client port of the member that `call` uses. */
  abstract readonly port: number;
  /** IDs of all server processes. */
  abstract readonly pids: readonly number[];

  /** Whether the benchmark is the only writer. */
  isOnlyWriter = true;

  abstract target(destination: Destination): Promise<Target>;

  /** Runs the final consistency checks. Throws if one fails. */
  abstract check(): Promise<void>;

  /** Shuts the servers down gracefully and removes their data. */
  abstract stop(): Promise<void>;

  /** Kills the servers, whatever state they are in, and removes their data. */
  abstract discard(): Promise<void>;

  /** IP address of the member that `call` uses. */
  get host(): string {
    return "127.0.0.1";
  }

  get address(): string {
    return `${this.host}:${this.port}`;
  }

  async put(key: string, value: Uint8Array): Promise<void> {
    await this.call("KV/Put", { key: base64(key), value: base64(value) });
  }

  /** Returns the current revision, using a linearizable read over gRPC. */
  async revision(): Promise<number> {
    const { header } = await this.call("KV/Range", { key: base64(rangeKey) });
    return Number((header as JsonObject)["revision"]);
  }

  /**
   * Returns the revision once it stops changing, because the server may still be processing requests that h2load left
   * behind. If there are other writers, it returns immediately.
   */
  async settledRevision(): Promise<number> {
    let last = await this.revision();
    while (this.isOnlyWriter) {
      await sleep(settleMs);
      const revision = await this.revision();
      if (revision === last) return revision;
      last = revision;
    }
    return last;
  }

  /** Throws unless the revision has grown since `before` by a number of puts between `min` and `max`. */
  async checkPutCount(before: number, min: number, max: number): Promise<void> {
    const increase = (await this.settledRevision()) - before;
    const hasExtraWrites = increase > max;
    if (increase >= min && !(hasExtraWrites && this.isOnlyWriter)) return;
    const hint = hasExtraWrites ? "; is another client writing?" : "";
    throw new Error(
      `${this.name}: counted ${min} … ${max} successful puts, but the revision increased by ${increase}${hint}`,
    );
  }

  /** Calls an etcd method such as "KV/Put" and returns the response as a plain object. The call may take minutes. */
  call(path: string, request: JsonObject, headers: Readonly<Record<string, string>> = {}): Promise<JsonObject> {
    return callMember(this, path, request, callMsMax, headers);
  }
}

/** Like `SystemUnderTest.call`, but for any member. */
export async function callMember(
  { host, port }: { readonly host: string; readonly port: number },
  path: string,
  request: JsonObject,
  msMax = callMsMax,
  headers: Readonly<Record<string, string>> = {},
): Promise<JsonObject> {
  const [service = "", method = ""] = path.split("/");
  const types = rpcTypes(`etcdserverpb.${service}`, method);
  const client = new GrpcClient(port, host);
  try {
    const body = frame(encodeMessage(types.request, request));
    const reply = await client.raw({ path: `/etcdserverpb.${path}`, body, guardMs: msMax, headers });
    const message = reply.messages[0];
    if (reply.status !== 0 || message === undefined) throw new Error(`${path}: ${reply.message || reply.status}`);
    return decodeMessage(types.response, message).plain;
  } finally {
    client.close();
  }
}
