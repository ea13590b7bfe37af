/** Tests grants to a role that has several entries with one key. test/conformance/auth.test.ts compares with etcd. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededPrng, silentLogger, type LogFields } from "../../platform/base/index.js";
import type { Permission } from "../../proto/index.js";
import { MemoryBackend } from "../../storage/backend/index.js";
import { AuthStore } from "./auth-store.js";
import { applyGrant, hasRange } from "./grants.js";

/** The access that each permission type gives. The last type is unknown, and gives none. */
const types = ["r", "w", "rw", "-"];

/** Parses an entry such as "rw m n": the access, the key, and the range end, if any. */
function entry(text: string): Permission {
  const [type = "", key = "", end = ""] = text.split(" ");
  return { permType: types.indexOf(type), key: Buffer.from(key), rangeEnd: Buffer.from(end) };
}

const textOf = ({ permType, key, rangeEnd }: Permission): string => `${types[permType]} ${key} ${rangeEnd}`.trim();

/** Grants to a role that has `entries`, padded to `size` with greater keys. Returns the result without the padding. */
function grant(entries: readonly string[], granted: string, size = entries.length): [string[], string | null] {
  const padding = Array.from({ length: size - entries.length }, (_, i) => `r z${10 + i}`);
  const { permissions, narrowing } = applyGrant([...entries, ...padding].map(entry), entry(granted));
  return [permissions.map(textOf).filter((text) => !padding.includes(text)), narrowing];
}

test("a grant replaces the first entry with its key if that has its range, and otherwise follows those entries", () => {
  assert.deepEqual(grant([], "r m"), [["r m"], null]);
  assert.deepEqual(grant(["r a", "r z"], "r m"), [["r a", "r m", "r z"], null]);
  assert.deepEqual(grant(["r m z", "r n"], "r m"), [["r m z", "r m", "r n"], null]);
  for (const size of [2, 13]) {
    assert.deepEqual(grant(["r a", "rw m"], "r m", size), [["r a", "r m"], null]);
    assert.deepEqual(grant(["r m", "r m n"], "rw m", size), [["rw m", "r m n"], null]);
    assert.deepEqual(grant(["r m", "r m n"], "r m n", size), [["r m", "r m n", "r m n"], null]);
    assert.deepEqual(grant(["r m", "r m n"], "rw m n", size), [["r m", "r m n", "rw m n"], null]);
  }
});

test("in a role of up to 12 entries, a grant narrows only the first entry with its key, as in etcd", () => {
  assert.deepEqual(grant(["rw m", "rw m n"], "r m", 12), [["r m", "rw m n"], "applied"]);
  assert.deepEqual(grant(["rw m", "rw m n"], "r m n", 12), [["rw m", "rw m n", "r m n"], "ignored"]);
  assert.deepEqual(grant(["rw m", "w m"], "r m", 12), [["r m", "w m"], "ignored"]);
});

test("in a larger role, a grant narrows every entry for its range", () => {
  assert.deepEqual(grant(["rw m", "rw m n"], "r m", 13), [["r m", "rw m n"], "applied"]);
  assert.deepEqual(grant(["rw m", "rw m n"], "r m n", 13), [["rw m", "r m n", "r m n"], "applied"]);
  assert.deepEqual(grant(["rw m n", "rw m"], "r m", 13), [["rw m n", "r m", "r m"], "applied"]);
  assert.deepEqual(grant(["rw m", "- m", "r m"], "w m", 13), [["w m", "- m", "w m"], "applied"]);
});

test("in a larger role, a range has the access of its last grant, whatever the order of equal keys", () => {
  const prng = new SeededPrng(1);
  const pick = (list: readonly string[]): string => list[prng.below(list.length)]!;
  const byKey = (a: Permission, b: Permission): number => Buffer.compare(a.key, b.key);
  const ranges = ["a", "b", "c"].flatMap((key) => [key, `${key} d`, `${key} e`]);
  const expected = new Map<string, string>();
  let role = Array.from({ length: 13 }, (_, i) => entry(`r bb${10 + i}`));
  for (let step = 0; step < 2000; step++) {
    const [type, range] = [pick(types), pick(ranges)];
    const granted = entry(`${type} ${range}`);
    const isRevoke = prng.below(4) === 0;
    role = isRevoke
      ? role.filter((each) => !hasRange(each, granted.key, granted.rangeEnd))
      : applyGrant(Object.freeze(role), granted).permissions;
    expected.set(range, isRevoke ? "" : type.replace("-", ""));
    assert.deepEqual(role, role.toSorted(byKey), `step ${step}`);
    for (const [each, access] of expected) {
      const { key, rangeEnd } = entry(`r ${each}`);
      const held = role.filter((other) => hasRange(other, key, rangeEnd)).map(({ permType }) => types[permType]);
      assert.equal(["r", "w"].filter((letter) => held.join().includes(letter)).join(""), access, `step ${step}`);
    }
    const shuffled: Permission[] = [];
    for (const each of role) shuffled.splice(prng.below(shuffled.length + 1), 0, each);
    role = shuffled.sort(byKey);
  }
});

test("the store warns of a narrowing grant on a shared key, and says if it had no effect", () => {
  const warnings: unknown[] = [];
  const warn = (message: string, fields?: LogFields): void => void warnings.push([message, fields]);
  const auth = new AuthStore(new MemoryBackend(), { ...silentLogger, warn });
  auth.addRole("app");
  for (const text of ["rw m", "w m", "rw m n", "rw m", "r m n", "r m"])
    assert.equal(auth.grantPermission({ name: "app", perm: entry(text) }), null);
  assert.deepEqual(warnings, [
    [
      "narrowing a permission had no effect; revoke the range, then grant it",
      { "role-name": "app", key: "m", "range-end": "n" },
    ],
    [
      "narrowing a permission may have no effect on other members; revoke the range, then grant it",
      { "role-name": "app", key: "m", "range-end": "" },
    ],
  ]);
});

test("a peer that reorders large roles keeps the same access, also after they shrink and the store is reloaded", () => {
  const prng = new SeededPrng(1);
  const ranges = "abcdefg".split("").flatMap((key) => [key, `${key} x`]);
  const accessOf = (list: readonly Permission[]): Set<string> =>
    new Set(
      list.flatMap(({ permType, key, rangeEnd }) =>
        types[permType]!.split("").map((type) => `${type} ${key[0]} ${rangeEnd[0]}`),
      ),
    );
  for (let round = 0; round < 40; round++) {
    const backend = new MemoryBackend();
    new AuthStore(backend, silentLogger).addRole("app");
    let peer: Permission[] = [];
    for (let step = 0; step < 200; step++) {
      const auth = new AuthStore(backend, { ...silentLogger, error: (message) => assert.fail(message) });
      const perm = entry(`${types[prng.below(3)]} ${ranges[prng.below(ranges.length)]}`);
      const isRevoke = prng.below(3) === 0;
      if (isRevoke || auth.planOf({ name: "app", perm }) === "afterRevoke") {
        auth.revokePermission({ role: "app", ...perm });
        peer = peer.filter((each) => !hasRange(each, perm.key, perm.rangeEnd));
      }
      if (isRevoke) continue;
      auth.grantPermission({ name: "app", perm });
      const first = peer.findIndex(({ key }) => key[0] === perm.key[0]);
      if (first >= 0 && hasRange(peer[first]!, perm.key, perm.rangeEnd)) peer[first] = perm;
      else if (peer.push(perm) > 12) peer.reverse();
      assert.deepEqual(accessOf(auth.permissionsOf("app")!), accessOf(peer), `round ${round}, step ${step}`);
    }
  }
});

test("next to etcd, a grant is not ambiguous even if concurrent ones enlarge the role after it was planned", () => {
  const auth = new AuthStore(new MemoryBackend(), silentLogger);
  const request = (text: string) => ({ name: "app", perm: entry(text) });
  auth.addRole("app");
  for (const text of ["rw m o", "r m"]) auth.grantPermission(request(text));
  assert.deepEqual(
    ["r m o", "r new", "rw m", "w m"].map((text) => auth.planNextToEtcd(request(text))),
    ["afterRevoke", "afterRevoke", "alone", "never"],
  );
  for (let i = 0; i < 11; i++) auth.grantPermission(request(`rw z${i}`));
  assert.equal(auth.mayKeepAccess(request("r m o")), true);
  auth.revokePermission({ role: "app", ...entry("r m o") });
  assert.equal(auth.mayKeepAccess(request("r m o")), false);
});

test("a grant that would leave other access to its range is not proposed, and is repeated after a race", () => {
  const auth = new AuthStore(new MemoryBackend(), silentLogger);
  const request = (text: string) => ({ name: "app", perm: entry(text) });
  auth.addRole("app");
  for (const text of ["r m", "rw m n", "r m o"]) auth.grantPermission(request(text));
  const grants = ["r m n", "w m o", "rw m o", "r m o", "w m", "r m p"].map(request);
  assert.deepEqual(
    grants.map((each) => auth.planOf(each)),
    ["never", "never", "alone", "alone", "alone", "alone"],
  );
  assert.deepEqual(
    grants.map((each) => auth.mayKeepAccess(each)),
    [true, true, false, false, false, false],
  );
});
