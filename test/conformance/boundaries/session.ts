/**
 * Sends boundary cases to one server or cluster. It keeps the keys, leases, users and learner that the cases refer to,
 * and undoes each case that would block later ones, such as an alarm.
 */
import { once } from "node:events";
import { Agent, request as httpRequest, type IncomingMessage } from "node:http";
import { gatewayRoutes } from "../../../src/api/http/index.js";
import { methods, type MethodDescriptor } from "../../../src/proto/index.js";
import { base64, decodeMessage, encodeMessage, frame, GrpcClient, hangMs, until } from "../../support/index.js";
import type { Json, JsonObject } from "../../support/index.js";
import { fixtureLease, longTtl, type Context } from "./cases.js";
import { jsonOf, wireOf, type Fields } from "./message.js";
import { rootToken } from "./tokens.js";

/** The result of a call. `body` is its first response message, and is empty if there is none. */
export interface Outcome {
  readonly code: number;
  readonly message: string;
  readonly body: JsonObject;
}

/** One request to send. */
export interface Step {
  readonly label: string;
  readonly method: MethodDescriptor;
  readonly build: (context: Context) => Fields;
  /** Builds the token to send instead of root's. */
  readonly token?: (authRevision: string) => string;
  readonly usesJson: boolean;
  /** Selects the member of a cluster. */
  readonly serial: number;
}

export interface SessionOptions {
  readonly ports: readonly number[];
  readonly peerUrl: string;
  readonly requestBytesMax: number;
}

export const rootPassword = "secret";

const routes = new Map(Object.entries(gatewayRoutes).map(([route, path]) => [path, route]));
export const hasJsonRoute = ({ path }: MethodDescriptor): boolean => routes.has(path);

/** Returns a method by the end of its path, such as "KV/Put". */
export const methodOf = (name: string): MethodDescriptor => methods.find(({ path }) => path.endsWith(`.${name}`))!;

export const listOf = (value: Json | undefined): readonly JsonObject[] => (value ?? []) as readonly JsonObject[];

const changesMembers = ({ name }: MethodDescriptor): boolean => /^Member(?!List)/.test(name);
/** As in etcd, a membership change gets no response if it reaches the leader before the previous one is applied there. */
const memberChangeMs = 5000;

/**
 * Returns the time after which a call that may rightly get no response is canceled, or null for other calls. In etcd too,
 * an observer of an election without a leader gets none, and neither does a watch whose JSON is invalid.
 */
function silenceMsOf({ method, usesJson }: Step): number | null {
  if (changesMembers(method)) return memberChangeMs;
  return method.name === "Observe" || (method.name === "Watch" && usesJson) ? 30 : null;
}

/** The outcome of a call that was canceled. */
export const noOutcome: Outcome = { code: -1, message: "", body: {} };

/** A watch request that always gets a response. It follows each watch case, because some of those get none. */
const lastWatch = { create_request: { key: base64("k"), watch_id: "99" } };

export class Session {
  readonly #options: SessionOptions;
  readonly #clients: readonly GrpcClient[];
  readonly #agent = new Agent({ keepAlive: true });
  #hasAuth = false;
  #authRevision = "1";
  #founders: readonly Json[] = [];
  #learnerId = 0n;
  #learnersAdded = 0;
  #leaderRevision = 0n;

  private constructor(options: SessionOptions) {
    this.#options = options;
    this.#clients = options.ports.map((port) => new GrpcClient(port));
  }

  static async open(options: SessionOptions): Promise<Session> {
    const session = new Session(options);
    session.#founders = await session.#memberIds();
    await session.#call("Auth/UserAdd", { name: "root", password: rootPassword });
    await session.#call("Auth/UserGrantRole", { user: "root", role: "root" });
    await session.#createUser();
    await session.#createKeys();
    await session.#resetMembers();
    return session;
  }

  async setAuth(isEnabled: boolean): Promise<void> {
    // The token is sent in both cases, because a case may have just changed the setting.
    this.#hasAuth = true;
    // A member ignores tokens until it has applied AuthEnable, which the case may have sent through another member.
    await this.#call("Cluster/MemberList", { linearizable: true });
    await this.#mustCall(isEnabled ? "Auth/AuthEnable" : "Auth/AuthDisable", {});
    await this.#readAuthRevision();
    this.#hasAuth = isEnabled;
  }

  /** Returns the request that `send` would send. */
  requestOf({ build, serial, method }: Step): Fields {
    const { peerUrl, requestBytesMax } = this.#options;
    const identityBytes = this.#hasAuth ? "root".length + (Number(this.#authRevision) < 128 ? 4 : 5) : 0;
    const entryOverheadBytes = (method.path.includes("Auth") ? 18 : 17) + identityBytes;
    const [learnerId, leaderRevision] = [this.#learnerId, this.#leaderRevision];
    return build({ serial, learnerId, peerUrl, leaderRevision, requestBytesMax, entryOverheadBytes });
  }

  async send(step: Step): Promise<Outcome> {
    const headers = step.token === undefined ? this.#headers : { authorization: step.token(this.#authRevision) };
    const sent = step.usesJson ? this.#sendJson(step, headers) : this.#sendGrpc(step, headers);
    const outcome = await (silenceMsOf(step) === null ? sent : sent.catch(() => noOutcome));
    if (outcome.code === 0) await this.#undo(step, outcome);
    else if (outcome === noOutcome && changesMembers(step.method)) await this.#resetMembers();
    return outcome;
  }

  /** Disables authentication, and removes the learner and the leases that could expire soon. */
  async finish(): Promise<void> {
    await this.setAuth(false);
    await until(async () => {
      await this.#call("Cluster/MemberRemove", { ID: String(this.#learnerId) });
      return (await this.#memberIds()).length === this.#founders.length;
    }, "the learner is removed");
    for (const lease of listOf((await this.#mustCall("Lease/LeaseLeases", {}))["leases"]))
      await this.#revokeIfShort(lease);
  }

  close(): void {
    for (const client of this.#clients) client.close();
    this.#agent.destroy();
  }

  get #headers(): Readonly<Record<string, string>> {
    return this.#hasAuth ? { authorization: rootToken(this.#authRevision) } : {};
  }

  async #sendGrpc(step: Step, headers: Readonly<Record<string, string>>): Promise<Outcome> {
    const { path, request, response, serverStreams } = step.method;
    const messages = [wireOf(this.requestOf(step))];
    if (path.endsWith("Watch/Watch")) messages.push(encodeMessage(request.name, lastWatch));
    const guardMs = silenceMsOf(step) ?? hangMs;
    const call = { path, headers, guardMs, body: Buffer.concat(messages.map((message) => frame(message))) };
    const client = this.#clients[step.serial % this.#clients.length]!;
    const reply = await client.raw({ ...call, ...(serverStreams && { messagesMax: 1 }) });
    const [first] = reply.messages;
    if (first === undefined) return { code: reply.status, message: reply.message, body: {} };
    // protobufjs cannot decode deeply nested messages, or the names in invalid UTF-8 that etcd 3.6 returns.
    const undecoded = { code: 0, message: "", body: { bytes: base64(first) } };
    if (/request_txn: \d+ levels/.test(step.label)) return undecoded;
    try {
      return { ...undecoded, body: decodeMessage(response.name, first).plain };
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ERR_ENCODING_INVALID_ENCODED_DATA") return undecoded;
      throw error;
    }
  }

  async #sendJson(step: Step, headers: Readonly<Record<string, string>>): Promise<Outcome> {
    const { path, name, serverStreams } = step.method;
    const { ports } = this.#options;
    const request = httpRequest({
      host: "127.0.0.1",
      port: ports[step.serial % ports.length],
      method: "POST",
      path: routes.get(path),
      headers,
      // A server may close the connection of a stream.
      agent: serverStreams ? false : this.#agent,
      signal: AbortSignal.timeout(silenceMsOf(step) ?? hangMs),
    });
    request.on("error", () => {});
    request.end(jsonOf(this.requestOf(step)) + (name === "Watch" ? JSON.stringify(lastWatch) : ""), "latin1");
    const text = await readFirstLine(once(request, "response") as Promise<[IncomingMessage]>, serverStreams);
    const { result, error, ...plain } = JSON.parse(text || "{}") as JsonObject;
    const body = (result ?? (typeof error === "object" ? error : plain)) as JsonObject;
    if (body["code"] === undefined) return { code: 0, message: "", body };
    return { code: Number(body["code"]), message: String(body["message"]), body: {} };
  }

  async #call(name: string, request: JsonObject): Promise<Outcome> {
    const method = methodOf(name);
    const message = encodeMessage(method.request.name, request);
    const timeout = changesMembers(method) ? { "grpc-timeout": `${memberChangeMs}m` } : {};
    const reply = await this.#clients[0]!.unary(method.path, message, { ...this.#headers, ...timeout });
    const [first] = reply.messages;
    return {
      code: reply.status,
      message: reply.message,
      body: first ? decodeMessage(method.response.name, first).plain : {},
    };
  }

  async #mustCall(name: string, request: JsonObject): Promise<JsonObject> {
    const { code, message, body } = await this.#call(name, request);
    if (code !== 0) throw new Error(`${name}: ${message}`);
    return body;
  }

  /** Restores what a successful case has removed, and removes what it has added if that would affect later cases. */
  async #undo({ method: { name, path }, label }: Step, { body }: Outcome): Promise<void> {
    if (/Delete$|Revoke|ChangePassword|GrantPermission/.test(name) && path.includes("Auth")) await this.#createUser();
    if (name === "AuthEnable" || name === "AuthDisable") await this.setAuth(this.#hasAuth);
    else if (/^(User|Role)(?!Get|List)/.test(name)) await this.#readAuthRevision();
    else if (/^Member(?!List|Update)/.test(name)) await this.#resetMembers();
    else if (name === "Alarm") await this.#disarm();
    else if (name === "Change") await this.#removeTenantSettings();
    else if (name === "LeaseGrant") await this.#revokeIfShort(body);
    else if (name === "Lock" || name === "Campaign")
      await this.#mustCall("KV/DeleteRange", { key: ((body["leader"] ?? body) as JsonObject)["key"]! });
    else if (/DeleteRange|LeaseRevoke|Resign|Txn.*delete_range/.test(label)) await this.#createKeys();
  }

  async #createKeys(): Promise<void> {
    const lease = String(fixtureLease);
    await this.#call("Lease/LeaseGrant", { ID: lease, TTL: String(longTtl) });
    const leaderKey = base64(`e/${lease}`);
    const puts = [{ key: base64("k") }, { key: base64("k1"), value: base64("1") }, { key: leaderKey, lease }];
    const success = [...puts.map((put) => ({ request_put: put })), { request_range: { key: leaderKey } }];
    const { responses } = await this.#mustCall("KV/Txn", { success });
    const [leader] = listOf((listOf(responses).at(-1)!["response_range"] as JsonObject)["kvs"]);
    this.#leaderRevision = BigInt(String(leader!["create_revision"]));
  }

  async #createUser(): Promise<void> {
    await this.#call("Auth/UserAdd", { name: "u", password: "p" });
    await this.#call("Auth/UserChangePassword", { name: "u", password: "p" });
    // The order of more than 12 permissions is unspecified, and has its own tests.
    const { body } = await this.#call("Auth/RoleGet", { role: "r" });
    if (listOf(body["perm"]).length > 10) await this.#mustCall("Auth/RoleDelete", { role: "r" });
    await this.#call("Auth/RoleAdd", { name: "r" });
    await this.#mustCall("Auth/UserGrantRole", { user: "u", role: "r" });
    const perm = { permType: 2, key: base64("k"), range_end: base64("l") };
    await this.#mustCall("Auth/RoleGrantPermission", { name: "r", perm });
  }

  async #readAuthRevision(): Promise<void> {
    this.#authRevision = String((await this.#mustCall("Auth/AuthStatus", {}))["authRevision"]);
  }

  async #memberIds(): Promise<Json[]> {
    const { members } = await this.#mustCall("Cluster/MemberList", { linearizable: true });
    return listOf(members).map(({ ID }) => ID!);
  }

  /** Leaves the initial members and one learner, which never starts. */
  async #resetMembers(): Promise<void> {
    await until(async () => {
      const added = (await this.#memberIds()).filter((id) => !this.#founders.includes(id));
      const extra = added.find((id) => id !== String(this.#learnerId));
      if (extra !== undefined) await this.#call("Cluster/MemberRemove", { ID: extra });
      else if (added.length === 0) await this.#addLearner();
      else return true;
      return false;
    }, "the members are reset");
  }

  async #addLearner(): Promise<void> {
    const peerURLs = [`${this.#options.peerUrl}?learner${this.#learnersAdded++}`];
    const { code, body } = await this.#call("Cluster/MemberAdd", { peerURLs, isLearner: true });
    if (code === 0) this.#learnerId = BigInt(String((body["member"] as JsonObject)["ID"]));
  }

  /** Deactivates NOSPACE and CORRUPT. Alarms of unknown types stay in the store. */
  async #disarm(): Promise<void> {
    for (const active of listOf((await this.#mustCall("Maintenance/Alarm", {}))["alarms"]))
      if (active["alarm"] === 1 || active["alarm"] === 2)
        await this.#mustCall("Maintenance/Alarm", { ...active, action: 2 });
  }

  async #removeTenantSettings(): Promise<void> {
    // The put exercises the setting, which may well reject it.
    await this.#call("KV/Put", { key: base64("k") });
    for (const setting of listOf((await this.#mustCall("Tenants/List", {}))["settings"]))
      await this.#mustCall("Tenants/Change", { setting, remove: true });
    await this.#readAuthRevision();
  }

  async #revokeIfShort({ ID = "0" }: JsonObject): Promise<void> {
    const { grantedTTL = 0 } = await this.#mustCall("Lease/LeaseTimeToLive", { ID });
    if (Number(grantedTTL) < longTtl) await this.#call("Lease/LeaseRevoke", { ID });
  }
}

/** Returns the body of a response. Of a stream, it returns only the first message, and closes the connection. */
async function readFirstLine(responded: Promise<[IncomingMessage]>, isStream: boolean): Promise<string> {
  const [response] = await responded;
  let text = "";
  for await (const chunk of response.setEncoding("utf8") as AsyncIterable<string>) {
    text += chunk;
    if (isStream && chunk.includes("\n")) break;
  }
  return text.split("\n", 1)[0]!;
}
