/** Generates random user and role changes, and random RPCs of every kind, for servers with authentication enabled. */
import { base64, type JsonObject, type Prng } from "../support/index.js";

/**
 * One RPC and its caller. `by` is a user name (the call carries that user's latest token), null (no token), or
 * `invalidTokenUser` (a token that was never issued).
 */
export interface AuthCall {
  readonly by: string | null;
  /** Service name. Includes the package unless that is etcdserverpb. */
  readonly service: string;
  readonly method: string;
  readonly request: JsonObject;
}

export const users = ["root", ...Array.from({ length: 9 }, (_, i) => `user${i}`)];
/** Pseudo-user whose token was never issued by the server. */
export const invalidTokenUser = "stranger";
const roles = ["root", "r1", "r2", "r3", "r4", "r5"];
const passwords = ["one", "two", ""];
const keys = ["a", "ab", "b", "ba", "c", "d", "e"];
/**
 * Range ends to choose from: none (a single key), open-ended, and ordinary ones, which may sort before the start key.
 */
const rangeEnds = ["", "", "", "\0", "b", "bb", "c", "f", "a"];
const leases = ["1", "2", "3"];
/**
 * Maximum number of random grants to one role, which may start with one entry. A role of more than 12 entries can
 * differ from etcd's (docs/security.md), and has a test of its own.
 */
const grantsMax = 11;

/** An RPC, written as "Service/Method", and its request. */
type CallSpec = readonly [path: string, request: JsonObject];
type WeightedCallSpec = readonly [weight: number, ...CallSpec];

const z = base64("z");
const leadership = { name: z, key: z, rev: "1", lease: "1" };
/** RPCs that the random sequence omits, because as root they would add a nonexistent member or block on a lock. */
const nonRootCalls: readonly CallSpec[] = [
  // Txn and MemberAdd also occur in the random sequence, but may not reach a permission check there: a random Txn may
  // be empty, which any caller may send, and MemberAdd validates the URLs before it authorizes the caller.
  ["KV/Txn", { success: [{ request_range: { key: z } }] }],
  ["Cluster/MemberAdd", { peerURLs: ["http://127.0.0.1:1"] }],
  ["v3lockpb.Lock/Lock", { name: z, lease: "1" }],
  ["v3lockpb.Lock/Unlock", { key: z }],
  ["v3electionpb.Election/Campaign", { name: z, lease: "1" }],
  ["v3electionpb.Election/Proclaim", { leader: leadership }],
  ["v3electionpb.Election/Leader", { name: z }],
  ["v3electionpb.Election/Observe", { name: z }],
  ["v3electionpb.Election/Resign", { leader: leadership }],
];

const callBy = (by: string | null, [path, request]: CallSpec): AuthCall => {
  const [service = "", method = ""] = path.split("/");
  return { by, service, method, request };
};

export const randomPassword = (prng: Prng): string => prng.pick(passwords);

/** Generator of random calls. */
export class AuthCalls {
  readonly #prng: Prng;
  /** The accepted grants to each role since it was created. */
  readonly #grants = new Map<unknown, readonly JsonObject[]>();

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  next(): AuthCall {
    const prng = this.#prng;
    const isChange = prng.below(100) < 35;
    // Changes are mostly made by root, so that they succeed. Other calls are mostly made by ordinary users, so that key
    // range permissions are checked.
    const by = prng.below(100) < (isChange ? 85 : 8) ? "root" : this.#randomCaller();
    const [, ...kind] = this.#weighted(isChange ? this.#changes() : this.#otherCalls());
    const [path, { name: role = "", perm }] = kind;
    if (path !== "Auth/RoleGrantPermission" || perm === undefined) return callBy(by, kind);
    const earlier = this.#grants.get(role) ?? [];
    if (earlier.length === grantsMax) return callBy(by, ["Auth/RoleDelete", { role }]);
    // etcd may accept such a grant without effect, and etcd-ts then rejects it.
    const { permType, ...range } = perm as JsonObject;
    const sameKey = earlier.filter(({ key }) => key === range["key"]);
    const narrows = sameKey.some((one) => one["range_end"] === range["range_end"] && one["permType"] !== permType);
    const mayDiffer = permType !== 2 && narrows && sameKey.some((one) => one["range_end"] !== range["range_end"]);
    return callBy(by, mayDiffer ? ["Auth/RoleRevokePermission", { role, ...range }] : kind);
  }

  /** Must be called for each result of `next` that the server accepted. */
  accepted({ method, request: { name, role, perm } }: AuthCall): void {
    if (method === "RoleGrantPermission")
      this.#grants.set(name, [...(this.#grants.get(name) ?? []), perm as JsonObject]);
    if (method === "RoleDelete") this.#grants.delete(role);
  }

  /** Returns one call of every kind. The caller `by` must not be root and must have no permission on the key "z". */
  ofEachKind(by: string | null): readonly AuthCall[] {
    const kinds = [...this.#changes(), ...this.#otherCalls()].map(([, ...kind]): CallSpec => kind);
    return [...kinds, ...nonRootCalls].map((kind) => callBy(by, kind));
  }

  #randomCaller(): string | null {
    const prng = this.#prng;
    if (prng.oneIn(20)) return null;
    return prng.oneIn(20) ? invalidTokenUser : prng.pick(users);
  }

  #range(): JsonObject {
    const { pick } = this.#bound;
    return { key: base64(pick(keys)), range_end: base64(pick(rangeEnds)) };
  }

  get #bound(): { pick: <T>(list: readonly T[]) => T } {
    return { pick: (list) => this.#prng.pick(list) };
  }

  /** Returns the weighted choices among changes to users and roles. */
  #changes(): readonly WeightedCallSpec[] {
    const prng = this.#prng;
    const [user, role] = [prng.pick(prng.oneIn(8) ? users : users.slice(1)), prng.pick(roles)];
    const perm = { permType: prng.below(3), ...this.#range() };
    const password = randomPassword(prng);
    return [
      [8, "Auth/UserAdd", prng.oneIn(8) ? { name: user, options: { no_password: true } } : { name: user, password }],
      [3, "Auth/UserDelete", { name: user }],
      [3, "Auth/UserChangePassword", { name: user, password }],
      [12, "Auth/UserGrantRole", { user, role }],
      [5, "Auth/UserRevokeRole", { name: user, role }],
      [5, "Auth/RoleAdd", { name: role }],
      [2, "Auth/RoleDelete", { role }],
      [20, "Auth/RoleGrantPermission", prng.oneIn(30) ? { name: role } : { name: role, perm }],
      [6, "Auth/RoleRevokePermission", { role, ...this.#range() }],
      [2, "Auth/AuthEnable", {}],
      [1, "Auth/AuthDisable", {}],
      [1, "Auth/UserAdd", { name: "", password: "x".repeat(73) }],
    ];
  }

  #otherCalls(): readonly WeightedCallSpec[] {
    const prng = this.#prng;
    const [user, role, lease] = [prng.pick(users), prng.pick(roles), prng.pick(leases)];
    return [
      [20, "KV/Range", { ...this.#range(), serializable: prng.oneIn(2) }],
      [20, "KV/Put", this.#put()],
      [10, "KV/DeleteRange", { ...this.#range(), prev_kv: prng.oneIn(2) }],
      [25, "KV/Txn", this.#txn(2)],
      [3, "KV/RangeStream", this.#range()],
      [1, "KV/Compact", { revision: "1" }],
      [12, "Watch/Watch", { create_request: { ...this.#range(), prev_kv: prng.oneIn(2) } }],
      [3, "Lease/LeaseGrant", { ID: lease, TTL: "9000" }],
      [3, "Lease/LeaseRevoke", { ID: lease }],
      [4, "Lease/LeaseKeepAlive", { ID: lease }],
      [4, "Lease/LeaseTimeToLive", { ID: lease, keys: prng.oneIn(2) }],
      [3, "Lease/LeaseLeases", {}],
      [2, "Auth/AuthStatus", {}],
      [2, "Auth/UserList", {}],
      [2, "Auth/RoleList", {}],
      [4, "Auth/UserGet", { name: user }],
      [4, "Auth/RoleGet", { role }],
      [1, "Cluster/MemberList", { linearizable: prng.oneIn(2) }],
      [1, "Cluster/MemberAdd", { peerURLs: ["no url"] }],
      [1, "Cluster/MemberRemove", { ID: "123" }],
      [1, "Cluster/MemberUpdate", { ID: "123", peerURLs: ["http://127.0.0.1:1"] }],
      [1, "Cluster/MemberPromote", { ID: "123" }],
      [1, "Maintenance/Alarm", {}],
      [1, "Maintenance/Alarm", { action: 2, alarm: 1 }],
      [1, "Maintenance/Status", {}],
      [1, "Maintenance/Hash", {}],
      [1, "Maintenance/HashKV", {}],
      [1, "Maintenance/Snapshot", {}],
      [1, "Maintenance/MoveLeader", { targetID: "123" }],
      [1, "Maintenance/Downgrade", { action: 2 }],
      [1, "Maintenance/Defragment", {}],
    ];
  }

  #put(): JsonObject {
    const prng = this.#prng;
    const lease = prng.oneIn(4) ? prng.pick(leases) : "0";
    return { key: base64(prng.pick(keys)), value: base64("v"), lease, prev_kv: prng.oneIn(3) };
  }

  /** Returns a transaction with nested transactions, at most `depth` levels deep. */
  #txn(depth: number): JsonObject {
    const prng = this.#prng;
    const op = (): JsonObject => {
      const kind = prng.below(depth > 0 ? 4 : 3);
      if (kind === 0) return { request_range: this.#range() };
      if (kind === 1) return { request_put: this.#put() };
      if (kind === 2) return { request_delete_range: { ...this.#range(), prev_kv: prng.oneIn(3) } };
      return { request_txn: this.#txn(depth - 1) };
    };
    const ops = (): JsonObject[] => Array.from({ length: prng.below(3) }, op);
    const compare = prng.oneIn(2) ? [{ ...this.#range(), target: 0, result: 1, version: "0" }] : [];
    return { compare, success: ops(), failure: ops() };
  }

  #weighted(choices: readonly WeightedCallSpec[]): WeightedCallSpec {
    let at = this.#prng.below(choices.reduce((sum, [weight]) => sum + weight, 0));
    return choices.find(([weight]) => (at -= weight) < 0)!;
  }
}
