/** Tests `LeaseAccess` and the events that feed it against `Authorizer`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AccessEvents, readAccessEvents } from "./access-events.js";
import { anonymousCaller, Authorizer } from "../requests/authorizer.js";
import { SeededPrng, silentLogger } from "../../platform/base/index.js";
import { LeaseAccess } from "./lease-access.js";
import { AuthStore, zeroRevision } from "../../state/auth/index.js";
import { LeaseTable } from "../../state/lease/index.js";
import { MemoryBackend } from "../../storage/backend/index.js";

const prng = new SeededPrng(1);
const pick = <T>(items: readonly T[]): T => items[prng.below(items.length)]!;

const users = ["alice", "bob"];
const roles = ["a", "b", "c"];
const leaseIds = [1, 2, 3, 0xffff_ffff];

/** The apply thread's users and leases. */
class RandomState {
  readonly auth = new AuthStore(new MemoryBackend(), silentLogger);
  readonly leases = new LeaseTable(new MemoryBackend(), 1, 0);

  constructor() {
    this.#addUser("root");
    this.auth.grantRole({ user: "root", role: "root" });
    for (const id of leaseIds) this.leases.grant(id, id, 10);
    for (let i = 0; i < 100; i++) this.change();
  }

  change(): void {
    const { auth, leases } = this;
    const [name, role, id] = [pick(users), pick(roles), pick([0, ...leaseIds])];
    // Long keys divide the copy into several slices.
    const key = Buffer.alloc(pick([1, 2, 40_000]), role);
    const range = { key: Buffer.from(role), rangeEnd: Buffer.from(pick(["", `${role}z`, "\0"])) };
    const frequent = [
      () => auth.enable(),
      () => this.#addUser(name),
      () => auth.addRole(role),
      () => auth.grantRole({ user: name, role }),
      () => auth.grantPermission({ name: role, perm: { permType: pick([0, 1, 2] as const), ...range } }),
      () => leases.keyPut(key, 0, key.length, id, id),
    ];
    const rare = [
      () => auth.disable(),
      () => auth.deleteUser(name),
      () => auth.deleteRole(role),
      () => auth.grantRole({ user: name, role: "root" }),
      () => auth.revokeRole({ name, role: pick([role, "root"]) }),
      () => auth.revokePermission({ role, ...range }),
      () => (auth.extensions = { included: new Map([[role, [pick(roles)]]]), anonymous: pick([[], [role]]) }),
      () => leases.keyDeleted(key, 0, key.length),
    ];
    pick<() => unknown>(prng.below(4) === 0 ? rare : frequent)();
  }

  #addUser(name: string): void {
    this.auth.addUser({ name, password: "", hashedPassword: "", options: undefined });
  }
}

test("the main thread agrees with the apply thread after random changes and snapshots, also during a copy", () => {
  const state = new RandomState();
  const { auth, leases } = state;
  const authorizer = new Authorizer(auth, leases);
  const access = new LeaseAccess();
  const slices: (() => void)[] = [];
  let wasEnabled = auth.isEnabled;
  const send = (bytes: Uint8Array, length: number): boolean => {
    assert.ok(wasEnabled || auth.isEnabled, "events were sent without authentication");
    readAccessEvents(new DataView(bytes.buffer, bytes.byteOffset, length), 0, access);
    return true;
  };
  const events = new AccessEvents({
    auth,
    leases,
    toMain: { send },
    prng,
    later: (run) => void slices.push(run),
  });
  const results = new Set<string | undefined>();
  for (let step = 0; step < 3000; step++) {
    if (prng.below(200) === 0) {
      const snapshot = new RandomState();
      leases.adopt(snapshot.leases);
      auth.adopt(snapshot.auth);
    } else state.change();
    if (prng.below(2) === 0) slices.shift()?.();
    events.send();
    wasEnabled = auth.isEnabled;
    if (slices.length === 0) assert.equal(access.isComplete, auth.isEnabled);
    if (!access.isComplete) continue;
    for (const name of [null, "", ...users]) {
      const authRevision = pick([0, 0, auth.revision, auth.revision - 1, zeroRevision]);
      const number = name === null ? anonymousCaller : 2;
      if (name !== null) authorizer.addCaller(number, name, authRevision);
      authorizer.setCaller(number);
      const caller = name === null ? null : { user: Buffer.from(name), authRevision };
      for (const id of [...leaseIds, 9]) {
        const expected = authorizer.checkAuthenticated(number) ?? authorizer.checkLease(id, id);
        assert.equal(access.check(caller, id, id).next().value, expected, `step ${step}: ${name}, lease ${id}`);
        results.add(expected?.message);
      }
    }
  }
  assert.equal(results.size, 4);
});
