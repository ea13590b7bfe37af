/**
 * Starts a fresh real etcd and a fresh etcd-ts with the same member and cluster IDs, for tests that send the same RPCs
 * to both and expect the same responses.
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

/** Result of an RPC: its status, its status message, and its response messages as plain objects. */
export interface RpcResult {
  readonly status: number;
  readonly text: string;
  readonly messages: readonly JsonObject[];
}

/** Returns a service's fully qualified name. A name without a package belongs to etcdserverpb. */
export const fullName = (service: string): string => (service.includes(".") ? service : `etcdserverpb.${service}`);

/** One of the two servers under comparison, with clients connected to it. */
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

  /** Makes an RPC that sends these requests in order and then half-closes the stream. */
  call(service: string, method: string, ...requests: readonly JsonObject[]): Promise<RpcResult> {
    return this.callWith({}, service, method, ...requests);
  }

  /**
   * Like `call`, with optional headers. Cancels the RPC after `messagesMax` responses, which defaults to 1 for a watch.
   */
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

  /**
   * Makes a call through the JSON gateway. The status is 0 on success and the HTTP status otherwise. An error's text is
   * in the response body.
   */
  async post(path: string, request: JsonObject, headers: Readonly<Record<string, string>> = {}): Promise<RpcResult> {
    const body = Buffer.from(JSON.stringify(request));
    const reply = await this.#http.send({ method: "POST", path, headers, body });
    return {
      status: reply.status === 200 ? 0 : reply.status,
      text: "",
      messages: [JSON.parse(reply.body.toString()) as JsonObject],
    };
  }

  /**
   * Kills the server with SIGKILL and restarts it on its data directory. With authentication enabled it does not wait
   * for the storage version, which an anonymous client cannot read.
   */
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

/** Options for starting and comparing the two servers. */
interface ServerPairOptions {
  readonly etcd: CacheResult;
  /** Included in every failure message. */
  readonly seed: number;
  readonly flags?: readonly string[];
  /** Reduces a message to the part that must be equal. By default the whole message is compared. */
  readonly comparable?: (message: JsonObject) => JsonObject;
}

/** A real etcd and etcd-ts, whose responses must be equal. */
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

  /** Makes the call on both servers and returns both results, etcd's first, without comparing them. */
  async callEach(service: string, method: string, ...requests: readonly JsonObject[]): Promise<[RpcResult, RpcResult]> {
    const { comparable = (message) => message } = this.#options;
    const callSide = async (side: Side): Promise<RpcResult> => {
      const { messages, ...rest } = await side.call(service, method, ...requests);
      return { ...rest, messages: messages.map(comparable) };
    };
    return Promise.all([callSide(this.sides[0]), callSide(this.sides[1])]);
  }

  /** Makes the call on both servers, asserts that the results are equal, and returns etcd's. */
  async call(service: string, method: string, ...requests: readonly JsonObject[]): Promise<RpcResult> {
    const [etcd, ours] = await this.callEach(service, method, ...requests);
    assert.deepEqual(ours, etcd, this.failureMessage(`${method} ${JSON.stringify(requests).slice(0, 300)}`));
    return etcd;
  }

  /** Returns a failure message that includes the seed. */
  failureMessage(what: string): string {
    return `SEED=${this.#options.seed}: ${what}`;
  }

  async stop(): Promise<void> {
    for (const side of this.sides) await side.stop();
    await this.#remove();
  }
}
