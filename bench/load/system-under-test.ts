/** What is measured: one server or a cluster. It is asked for its revision, and written to, by calls of its own. */
import { setTimeout as sleep } from "node:timers/promises";
import {
  base64,
  decodeMessage,
  encodeMessage,
  frame,
  GrpcClient,
  rpcTypes,
  type JsonObject,
} from "../../test/support/index.js";

/** Who is measured. */
export interface Implementation {
  readonly name: "ours" | "etcd";
  readonly command: readonly string[];
}

/** Where requests go, in a cluster: to one member, or spread over all of them. */
export type Destination = "leader" | "follower" | "all";

/** What a generator loads. */
export interface Target {
  /** `IP:port`; several with commas between them. */
  readonly address: string;
  /** The processes that do the work, whose CPU is counted. */
  readonly pids: readonly number[];
  /** With TLS: files of the certificate that clients show. */
  readonly tls?: { readonly cert: string; readonly key: string };
}

const settleMs = 100;
/** A compaction of ten million keys takes a real etcd many minutes. */
const callMsMax = 3_600_000;

/** The key of every range, as the load generator writes key 0. */
export const rangeKey = "key/000000000000";

export abstract class SystemUnderTest {
  abstract readonly name: string;
  /** Of the member that is asked. */
  abstract readonly port: number;
  /** Its processes. */
  abstract readonly pids: readonly number[];

  /** Nobody else writes. */
  isOnlyWriter = true;

  abstract target(destination: Destination): Promise<Target>;

  /** What only shows at the end; throws when it is wrong. */
  abstract check(): Promise<void>;

  /** Ends it in order, then removes its data. */
  abstract stop(): Promise<void>;

  /** Whatever its state: for the end of a run that failed. */
  abstract discard(): Promise<void>;

  /** Of that member, as an IP address. */
  get host(): string {
    return "127.0.0.1";
  }

  get address(): string {
    return `${this.host}:${this.port}`;
  }

  async put(key: string, value: Uint8Array): Promise<void> {
    await this.call("KV/Put", { key: base64(key), value: base64(value) });
  }

  /** The revision, by a linearizable read of a real client. */
  async revision(): Promise<number> {
    const { header } = await this.call("KV/Range", { key: base64(rangeKey) });
    return Number((header as JsonObject)["revision"]);
  }

  /** The revision once it rests: h2load leaves requests behind that the server still works on. Others' writes go on. */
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

  /** The answer, in plain form, of a method of etcd's own such as "KV/Put"; it may take minutes. */
  call(path: string, request: JsonObject, headers: Readonly<Record<string, string>> = {}): Promise<JsonObject> {
    return callMember(this, path, request, callMsMax, headers);
  }
}

/** The same of any member. */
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
