/**
 * A real etcd and ours, both new and with the same IDs, for tests that ask both the same by RPC and want the same
 * answers.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import {
  decodeMessage,
  encodeMessage,
  frame,
  GrpcClient,
  HttpClient,
  Member,
  optionsWithFixedIds,
  ourCommand,
  rpcTypes,
  temporaryDir,
  waitForStorageVersion,
  type CacheResult,
  type JsonObject,
  type RawCall,
} from "../support/index.js";

/** What an RPC gave: its status, and its messages in plain form. */
export interface RpcResult {
  readonly status: number;
  readonly text: string;
  readonly messages: readonly JsonObject[];
}

/** Services of the package etcdserverpb go by their names alone. */
export const fullName = (service: string): string => (service.includes(".") ? service : `etcdserverpb.${service}`);

/** One of the two. */
export class Side {
  #member: Member;
  #client: GrpcClient;
  #http: HttpClient;

  constructor(member: Member) {
    this.#member = member;
    this.#client = new GrpcClient(member.port);
    this.#http = new HttpClient(member.port);
  }

  get port(): number {
    return this.#member.port;
  }

  /** A call with these requests, one after another, and then no more. */
  call(service: string, method: string, ...requests: readonly JsonObject[]): Promise<RpcResult> {
    return this.callWith({}, service, method, ...requests);
  }

  /** The same with headers, or given up after so many messages. A watch is given up once it is answered. */
  async callWith(
    { headers, messagesMax }: Pick<RawCall, "headers" | "messagesMax">,
    service: string,
    method: string,
    ...requests: readonly JsonObject[]
  ): Promise<RpcResult> {
    const types = rpcTypes(fullName(service), method);
    const body = Buffer.concat(requests.map((request) => frame(encodeMessage(types.request, request))));
    const path = `/${fullName(service)}/${method}`;
    const limit = messagesMax ?? (method === "Watch" ? 1 : undefined);
    const reply = await this.#client.raw({
      path,
      body,
      ...(headers && { headers }),
      ...(limit !== undefined && { messagesMax: limit }),
    });
    const messages = reply.messages.map((message) => decodeMessage(types.response, message));
    for (const { canonical } of messages) assert.ok(canonical, `${method} response is not encoded as Go encodes it`);
    return { status: reply.status, text: reply.message, messages: messages.map(({ plain }) => plain) };
  }

  /** A call by the JSON gateway: its status is 0 or that of HTTP, and an error's text is in the message. */
  async post(path: string, request: JsonObject, headers: Readonly<Record<string, string>> = {}): Promise<RpcResult> {
    const body = Buffer.from(JSON.stringify(request));
    const reply = await this.#http.send({ method: "POST", path, headers, body });
    return {
      status: reply.status === 200 ? 0 : reply.status,
      text: "",
      messages: [JSON.parse(reply.body.toString()) as JsonObject],
    };
  }

  /** kill -9, then a start on what it holds. With auth on nobody is told of its storage version. */
  async restart({ hasAuth = false } = {}): Promise<void> {
    await this.stop();
    this.#member = await Member.start(this.#member.options);
    if (!hasAuth) await waitForStorageVersion(this.#member.port);
    this.#client = new GrpcClient(this.#member.port);
    this.#http = new HttpClient(this.#member.port);
  }

  async stop(): Promise<void> {
    this.#client.close();
    this.#http.close();
    await this.#member.kill();
  }
}

/** How two are started and compared. */
interface ServerPairOptions {
  readonly etcd: CacheResult;
  /** Stands in the text of every failure. */
  readonly seed: number;
  readonly flags?: readonly string[];
  /** What of a message must be equal; default: all of it. */
  readonly comparable?: (message: JsonObject) => JsonObject;
}

/** Both; what they answer must be equal. */
export class ServerPair {
  readonly sides: readonly [Side, Side];
  readonly #options: ServerPairOptions;
  readonly #remove: () => Promise<void>;

  private constructor(sides: readonly [Side, Side], options: ServerPairOptions, remove: () => Promise<void>) {
    this.sides = sides;
    this.#options = options;
    this.#remove = remove;
  }

  static async start(options: ServerPairOptions): Promise<ServerPair> {
    const { etcd, flags = [] } = options;
    if (etcd.kind === "skipped") throw new Error(etcd.reason);
    const dir = await temporaryDir();
    const sides: Side[] = [];
    for (const command of [[etcd.binaries.etcd], ourCommand()]) {
      const dataDir = join(dir.path, String(sides.length));
      const member = await Member.start(await optionsWithFixedIds(command, dataDir, flags));
      await waitForStorageVersion(member.port);
      sides.push(new Side(member));
    }
    return new ServerPair(sides as unknown as [Side, Side], options, dir.remove);
  }

  /** Both answers, etcd's first. */
  async callEach(service: string, method: string, ...requests: readonly JsonObject[]): Promise<[RpcResult, RpcResult]> {
    const { comparable = (message) => message } = this.#options;
    const callSide = async (side: Side): Promise<RpcResult> => {
      const { messages, ...rest } = await side.call(service, method, ...requests);
      return { ...rest, messages: messages.map(comparable) };
    };
    return Promise.all([callSide(this.sides[0]), callSide(this.sides[1])]);
  }

  /** The answer of both, which is the same. */
  async call(service: string, method: string, ...requests: readonly JsonObject[]): Promise<RpcResult> {
    const [etcd, ours] = await this.callEach(service, method, ...requests);
    assert.deepEqual(ours, etcd, this.failureMessage(`${method} ${JSON.stringify(requests).slice(0, 300)}`));
    return etcd;
  }

  /** A failure's text, with the seed. */
  failureMessage(what: string): string {
    return `SEED=${this.#options.seed}: ${what}`;
  }

  async stop(): Promise<void> {
    for (const side of this.sides) await side.stop();
    await this.#remove();
  }
}
