/**
 * Compares authentication and authorization between a real etcd and etcd-ts. Ten users make random changes and random
 * calls over gRPC and the JSON gateway. Both servers must allow or deny each call and return the same response, before
 * and after a restart. The same is checked on every member of a cluster.
 * SEED=<n> replays a run, and OPERATIONS=<n> sets the number of calls.
 */
import assert from "node:assert/strict";
import { after, before, describe, test, type TestContext } from "node:test";
import { WebSocket } from "ws";
import { gatewayRoutes } from "../../src/api/http/index.js";
import { methods, PermissionType } from "../../src/proto/index.js";
import {
  base64,
  chooseSeed,
  Cluster,
  decodeMessage,
  encodeMessage,
  etcdBinaries,
  GrpcStream,
  type JsonObject,
  ourCommand,
  Prng,
  stableLeaderFlags,
} from "../support/index.js";
import { type AuthCall, AuthCalls, randomPassword, invalidTokenUser, users } from "./auth-calls.js";
import { type RpcResult, ServerPair, fullName, Side } from "./server-pair.js";
import { reduced } from "./reduced.js";

const cache = await etcdBinaries();
const skip = cache.kind === "skipped" ? cache.reason : false;
const seed = chooseSeed();
const operations = Number(process.env["OPERATIONS"] ?? 1200);

/** Response fields that legitimately differ between servers and are not compared. */
const serverSpecificFields = [
  "token",
  "dbSize",
  "dbSizeInUse",
  "raftIndex",
  "raftAppliedIndex",
  "raftTerm",
  "hash",
  "remaining_bytes",
  "storageVersion",
  "TTL",
  "blob",
];

const comparable = (message: JsonObject): JsonObject => {
  const { header, range_response: part, ...rest } = message;
  // Cluster and member IDs differ between clusters, so only the header's revision is compared.
  const { revision } = (header ?? {}) as JsonObject;
  return reduced({
    header: { revision: revision ?? "0" },
    ...(part !== undefined && { range_response: comparable(part as JsonObject) }),
    ...Object.fromEntries(Object.entries(rest).filter(([name]) => !serverSpecificFields.includes(name))),
  });
};

/** Streaming RPCs, which are compared over gRPC only. */
const streams: readonly string[] = ["Watch", "LeaseKeepAlive", "Snapshot", "RangeStream"];
/** Returns the JSON gateway path of a call, or undefined if the call is not compared through the gateway. */
const pathOf = ({ service, method }: AuthCall): string | undefined =>
  streams.includes(method)
    ? undefined
    : Object.entries(gatewayRoutes).find(([, call]) => call === `/${fullName(service)}/${method}`)?.[0];

/** The two servers that receive the next call. `sides` lists etcd first. */
interface ComparedServers {
  readonly sides: readonly [Side, Side];
  failureMessage(what: string): string;
}

/** Two three-member clusters. Each call goes to the member with the same index in both. */
class Clusters implements ComparedServers {
  readonly #clusters: readonly Cluster[];
  readonly #memberPairs: readonly (readonly [Side, Side])[];
  readonly #prng: Prng;
  sides: readonly [Side, Side];

  private constructor(clusters: readonly [Cluster, Cluster], prng: Prng) {
    this.#clusters = clusters;
    this.#prng = prng;
    const [etcd, ours] = clusters.map(({ members }) => members.map(({ member }) => new Side(member!)));
    this.#memberPairs = etcd!.map((side, i) => [side, ours![i]!] as const);
    this.sides = this.#memberPairs[0]!;
  }

  static async start(etcd: string, prng: Prng): Promise<Clusters> {
    const flags = ["--bcrypt-cost=4", ...stableLeaderFlags];
    const start = (command: readonly string[]): Promise<Cluster> => Cluster.start([command, command, command], flags);
    return new Clusters([await start([etcd]), await start(ourCommand())], prng);
  }

  failureMessage(what: string): string {
    return `SEED=${seed}, on clusters: ${what}`;
  }

  /**
   * Picks the members that receive the next call. First waits, with a linearizable read, until every member has applied
   * all committed entries.
   */
  async choose(): Promise<void> {
    await Promise.all(this.#memberPairs.flat().map((side) => side.call("KV", "Range", { key: base64("x") })));
    this.sides = this.#prng.pick(this.#memberPairs);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#memberPairs.flat().map((side) => side.stop()));
    for (const cluster of this.#clusters) await cluster.stop();
  }
}

/** The two servers and the tokens that each has issued. */
class Pair {
  readonly both: ComparedServers;
  readonly #tokens = new Map<string, readonly [string, string]>([[invalidTokenUser, ["abc.1", "abc.1"]]]);

  constructor(both: ComparedServers) {
    this.both = both;
  }

  /** After a crash, a server knows only the tokens of the logins that it replays, which depends on its last commit. */
  invalidateTokens(): void {
    for (const name of this.#tokens.keys()) this.#tokens.set(name, this.#tokens.get(invalidTokenUser)!);
  }

  async logIn(name: string, password: string): Promise<void> {
    const [etcd, ours] = (await Promise.all(
      this.both.sides.map((side) => side.call("Auth", "Authenticate", { name, password })),
    )) as [RpcResult, RpcResult];
    const message = this.both.failureMessage(`Authenticate ${name} ${password}`);
    assert.deepEqual([ours.status, ours.text], [etcd.status, etcd.text], message);
    if (etcd.status === 0)
      this.#tokens.set(
        name,
        [etcd, ours].map(({ messages }) => String(messages[0]!["token"])) as unknown as [string, string],
      );
  }

  /**
   * Makes the call on both servers and asserts that the responses are equal. Uses the JSON gateway if `path` is given,
   * and gRPC otherwise.
   */
  async call({ by, service, method, request }: AuthCall, step = 0, path?: string): Promise<RpcResult> {
    const tokens = by === null ? undefined : this.#tokens.get(by);
    const [etcd, ours] = (await Promise.all(
      this.both.sides.map(async (side, i) => {
        const token = tokens?.[i];
        const { messages, ...rest } = await (path === undefined
          ? side.callWith({ headers: token === undefined ? {} : { token } }, service, method, request)
          : side.post(path, request, token === undefined ? {} : { Authorization: token }));
        return { ...rest, messages: this.#isServerSpecific(method) ? [] : messages.map(comparable) };
      }),
    )) as unknown as [RpcResult, RpcResult];
    const what = `step ${step}: ${by ?? "anonymous"} ${path ?? `${service}/${method}`} ${JSON.stringify(request)}`;
    assert.deepEqual(ours, etcd, this.both.failureMessage(what));
    return etcd;
  }

  /** Returns whether etcd and etcd-ts accept a grant. They need not agree. */
  acceptGrant(request: JsonObject): Promise<boolean[]> {
    return Promise.all(
      this.both.sides.map(async (side, i) => {
        const headers = { token: this.#tokens.get("root")![i]! };
        return (await side.callWith({ headers }, "Auth", "RoleGrantPermission", request)).status === 0;
      }),
    );
  }

  /** Returns whether etcd and etcd-ts allow a user to write a key. They need not agree. */
  mayWrite(by: string, key: string): Promise<boolean[]> {
    return Promise.all(
      this.both.sides.map(async (side, i) => {
        const headers = { token: this.#tokens.get(by)![i]! };
        // Both branches are authorized, and the one that runs is empty, so the revisions stay equal.
        const request = { failure: [{ request_put: { key: base64(key) } }] };
        const { status, text } = await side.callWith({ headers }, "KV", "Txn", request);
        if (status !== 0) assert.equal(text, "etcdserver: permission denied");
        return status === 0;
      }),
    );
  }

  /** Opens a watch over WebSocket on both servers, asserts that the first responses are equal, and returns etcd's. */
  async watchBySocket(by: string, request: JsonObject): Promise<JsonObject> {
    const firstResponse = async ({ port }: Side, token: string): Promise<JsonObject> => {
      const socket = new WebSocket(`ws://127.0.0.1:${port}/v3/watch`, ["Bearer", token]);
      socket.on("error", () => {}).on("open", () => socket.send(JSON.stringify(request)));
      const text = await new Promise<string>((resolve) => {
        socket.once("message", (message: Buffer) => resolve(message.toString()));
        socket.once("close", () => resolve('{"result":{}}'));
      });
      socket.terminate();
      return comparable((JSON.parse(text) as { result: JsonObject }).result);
    };
    const tokens = this.#tokens.get(by)!;
    const [etcd, ours] = await Promise.all(this.both.sides.map((side, i) => firstResponse(side, tokens[i]!)));
    assert.deepEqual(ours, etcd, this.both.failureMessage(`${by} watches ${JSON.stringify(request)} over WebSocket`));
    return etcd!;
  }

  /** Returns whether the response describes the server itself rather than its data, and so cannot be compared. */
  #isServerSpecific(method: string): boolean {
    return method === "Snapshot" || (this.both instanceof Clusters && ["Status", "MemberList"].includes(method));
  }

  asRoot(method: string, request: JsonObject): Promise<RpcResult> {
    return this.call({ by: "root", service: "Auth", method, request });
  }

  /** Creates a few users and roles with permissions, enables authentication and logs the users in. */
  async prepare(): Promise<void> {
    await this.asRoot("UserAdd", { name: "root", password: "one" });
    await this.asRoot("UserGrantRole", { user: "root", role: "root" });
    for (const name of users.slice(1, 6)) await this.asRoot("UserAdd", { name, password: "one" });
    for (const [i, role] of ["r1", "r2", "r3"].entries()) {
      await this.asRoot("RoleAdd", { name: role });
      const perm = { permType: i, key: base64("a"), range_end: base64("cdef"[i]!) };
      await this.asRoot("RoleGrantPermission", { name: role, perm });
      await this.asRoot("UserGrantRole", { user: users[i + 1]!, role });
    }
    await this.asRoot("AuthEnable", {});
    for (const name of users) await this.logIn(name, "one");
  }
}

const userWithoutRole = "user4";

/** Sends a create request on the watch stream, if one is given, and returns the stream's next response. */
async function nextWatchResponse(stream: GrpcStream, request?: JsonObject): Promise<JsonObject> {
  if (request !== undefined) stream.send(encodeMessage("etcdserverpb.WatchRequest", { create_request: request }));
  const [message] = await stream.next();
  return comparable(decodeMessage("etcdserverpb.WatchResponse", message!).plain);
}

describe("enabling authentication", { skip }, () => {
  let both: ServerPair;
  let pair: Pair;

  before(async () => {
    both = await ServerPair.start({ etcd: cache, seed, flags: ["--bcrypt-cost=4"] });
    pair = new Pair(both);
  });
  after(() => both?.stop());

  test("new requests on an existing watch stream are authorized, and only etcd continues its watch", async (t) => {
    const open = (): GrpcStream[] => both.sides.map(({ port }) => new GrpcStream(port, "/etcdserverpb.Watch/Watch"));
    const [watching, idle] = [open(), open()];
    t.after(() => [...watching, ...idle].forEach((stream) => stream.close()));
    const expectSameResponse = async (streams: GrpcStream[], request: JsonObject): Promise<JsonObject> => {
      const [etcd, ours] = await Promise.all(streams.map((stream) => nextWatchResponse(stream, request)));
      assert.deepEqual(ours, etcd);
      return etcd!;
    };
    const watched = { key: base64("a") };
    assert.equal((await expectSameResponse(watching, watched))["created"], true);
    await pair.prepare();
    assert.match(String((await expectSameResponse(idle, watched))["cancel_reason"]), /user name is empty/);
    await pair.call({ by: "root", service: "KV", method: "Put", request: { ...watched, value: base64("1") } });
    assert.ok((await nextWatchResponse(watching[0]!))["events"]);
    await assert.rejects(nextWatchResponse(watching[1]!), /permission denied/);
  });

  // CVE-2026-33413: listing members, alarms and leases, and compaction, required no authorization.
  test("every RPC checks its caller", async () => {
    const calls = new AuthCalls(new Prng(seed));
    const made = new Set<string>();
    for (const by of [null, invalidTokenUser, userWithoutRole]) {
      for (const call of calls.ofEachKind(by)) {
        await pair.call(call);
        made.add(`/${fullName(call.service)}/${call.method}`);
      }
    }
    // Authenticate and health checks are open to all callers. etcd has no tenant service, so tenants.test.ts covers it.
    const others = methods
      .map(({ path }) => path)
      .filter((path) => !/\/(grpc\.health|tenantspb|loadpb|usagepb|withdrawalpb|replacementpb)\./.test(path));
    assert.deepEqual(
      others.filter((path) => !made.has(path)),
      ["/etcdserverpb.Auth/Authenticate"],
    );
  });

  // GHSA-xg4h-6gfc-h4m8: a user with read permission on one key could watch all keys after it.
  test("a watch is limited to the keys that its user may read, over gRPC and WebSocket", async () => {
    const [by, role, key] = [userWithoutRole, "one-key", base64("a")];
    await pair.asRoot("RoleAdd", { name: role });
    await pair.asRoot("RoleGrantPermission", { name: role, perm: { permType: 0, key } });
    await pair.asRoot("UserGrantRole", { user: by, role });
    for (const [end, isAllowed] of [
      ["", true],
      ["\0", false],
    ] as const) {
      const request = { create_request: { key, range_end: base64(end) } };
      const { messages } = await pair.call({ by, service: "Watch", method: "Watch", request });
      for (const response of [messages[0]!, await pair.watchBySocket(by, request)])
        assert.equal(/permission denied/.test(String(response["cancel_reason"])), !isAllowed, JSON.stringify(response));
    }
  });
});

test("a narrowing grant takes effect or is rejected, where etcd may ignore it", { skip }, async (t) => {
  const both = await ServerPair.start({ etcd: cache, seed, flags: ["--bcrypt-cost=4"] });
  t.after(() => both.stop());
  const pair = new Pair(both);
  await pair.prepare();
  const [user, role] = [userWithoutRole, "shared-key"];
  const change = async (method: string, request: JsonObject): Promise<void> =>
    assert.equal((await pair.asRoot(method, request)).status, 0, method);
  const grant = (permType: number, range: JsonObject): Promise<void> =>
    change("RoleGrantPermission", { name: role, perm: { permType, ...range } });
  // The ranges share their key. The second covers more, so its effect is always visible.
  const short = { key: base64("m"), range_end: base64("n") };
  const long = { key: base64("m"), range_end: base64("o") };
  const keptByEtcd = new Map<number, boolean[]>();
  for (const size of [12, 13, 30, 60]) {
    for (const ranges of [
      [short, long],
      [long, short],
    ]) {
      await change("RoleAdd", { name: role });
      await change("UserGrantRole", { user, role });
      for (const range of ranges) await grant(PermissionType.READWRITE, range);
      // etcd reorders the entries of a large role when a key is added that is not the greatest.
      for (let i = 3; i < size; i++) await grant(PermissionType.READ, { key: base64(`z${10 + i}`) });
      await grant(PermissionType.READ, { key: base64("y") });
      assert.deepEqual(await pair.mayWrite(user, "n"), [true, true]);

      const narrower = { name: role, perm: { permType: PermissionType.READ, ...long } };
      const accepted = await pair.acceptGrant(narrower);
      const [etcd, ours] = await pair.mayWrite(user, "n");
      assert.deepEqual(accepted, [true, !ours], "rejected exactly if the access remains");
      assert.equal(ours, size <= 12 && etcd, `${size} entries`);
      keptByEtcd.set(size, [...(keptByEtcd.get(size) ?? []), etcd!]);

      await change("RoleRevokePermission", { role, ...long });
      await grant(PermissionType.READ, long);
      assert.deepEqual(await pair.mayWrite(user, "n"), [false, false], `${size} entries, after a revoke`);
      assert.deepEqual(await pair.mayWrite(user, "m"), [true, true], `${size} entries, the other range`);
      await change("RoleDelete", { role });
    }
  }
  t.diagnostic(`etcd kept the write access: ${JSON.stringify([...keptByEtcd])}`);
  assert.deepEqual(keptByEtcd.get(12), [true, false], "etcd narrows only the range that was granted first");
  assert.deepEqual(keptByEtcd.get(13), [false, true], "the 13th entry changed etcd's order");
});

/**
 * Runs random changes and calls on both servers, calling `before` ahead of each step. Returns the number of rejected
 * calls.
 */
async function compareCalls(
  pair: Pair,
  prng: Prng,
  { steps, before }: { readonly steps: number; readonly before: (step: number) => Promise<void> },
): Promise<number> {
  const calls = new AuthCalls(prng);
  await pair.prepare();
  let denied = 0;
  for (let step = 0; step < steps; step++) {
    await before(step);
    if (prng.oneIn(8))
      // Only etcd accepts an empty password.
      await pair.logIn(prng.oneIn(3) ? "root" : prng.pick(users), (prng.oneIn(3) && randomPassword(prng)) || "one");
    const call = calls.next();
    // Keep root's password, so that root can still log in. Skip MoveLeader on clusters, because only the leader accepts
    // it.
    if (call.request["name"] === "root" && call.method === "UserChangePassword") continue;
    if (call.method === "MoveLeader" && pair.both instanceof Clusters) continue;
    if ((await pair.call(call, step, prng.oneIn(3) ? pathOf(call) : undefined)).status !== 0) denied++;
    else calls.accepted(call);
    if (call.method === "AuthDisable") {
      await pair.asRoot("UserAdd", { name: "root", password: "one" });
      await pair.asRoot("UserGrantRole", { user: "root", role: "root" });
      await pair.asRoot("AuthEnable", {});
      await pair.logIn("root", "one");
    }
  }
  return denied;
}

test("random users, roles and calls are authorized as in etcd and get the same responses", { skip }, async (t) => {
  t.diagnostic(`SEED=${seed}`);
  const both = await ServerPair.start({ etcd: cache, seed, flags: ["--bcrypt-cost=4"] });
  t.after(() => both.stop());
  const pair = new Pair(both);
  const before = async (step: number): Promise<void> => {
    if (step !== Math.floor(operations / 2)) return;
    await Promise.all(both.sides.map((side) => side.restart({ hasAuth: true })));
    pair.invalidateTokens();
    for (const name of users) await pair.logIn(name, "one");
  };
  const denied = await compareCalls(pair, new Prng(seed), { steps: operations, before });
  t.diagnostic(`${operations} calls, ${denied} of them rejected`);
  await pair.call({ by: "root", service: "Maintenance", method: "HashKV", request: {} });
});

test("every member of a cluster authorizes calls as etcd does", { skip }, async (t: TestContext) => {
  if (cache.kind === "skipped") return;
  const prng = new Prng(seed);
  const clusters = await Clusters.start(cache.binaries.etcd, prng);
  t.after(() => clusters.stop());
  const steps = Math.ceil(operations / 4);
  const denied = await compareCalls(new Pair(clusters), prng, { steps, before: () => clusters.choose() });
  t.diagnostic(`${steps} calls, ${denied} of them rejected`);
});
