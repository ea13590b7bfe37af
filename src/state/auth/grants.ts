/**
 * How a grant changes a role's list of permissions. Pure.
 *
 * The list is sorted by key, and may hold a range several times. A grant replaces only the first entry with its key, so
 * the order of entries with equal keys decides whether a grant can withdraw access.
 *
 * etcd reorders such entries in a large role. Their key is then called unordered: members may hold its entries in
 * different orders and numbers, until all of them are revoked. They still agree on the access, as long as no grant
 * narrows it. See docs/internals/limits.md.
 */
import { type Permission, PermissionType, type Role } from "../../proto/index.js";

/** Maximum size of a role in which etcd keeps entries with equal keys in the order of their grants. */
const orderedEntriesMax = 12;

export function hasRange(permission: Permission, key: Uint8Array, rangeEnd: Uint8Array): boolean {
  return Buffer.compare(permission.key, key) === 0 && Buffer.compare(permission.rangeEnd, rangeEnd) === 0;
}

/** Returns whether `entry` has the range of `granted`, and allows something that `granted` does not. */
function exceeds(entry: Permission, granted: Permission): boolean {
  const allows = ({ permType }: Permission, type: number): boolean =>
    permType === type || permType === PermissionType.READWRITE;
  return (
    hasRange(entry, granted.key, granted.rangeEnd) &&
    [PermissionType.READ, PermissionType.WRITE].some((type) => allows(entry, type) && !allows(granted, type))
  );
}

const idOf = (key: Uint8Array): string => Buffer.from(key).toString("latin1");

export function unorderedKeysOf({ keyPermission, unorderedKeys }: Role): Set<string> {
  // With one unordered key, the role may be larger on a peer than it is here.
  if (keyPermission.length <= orderedEntriesMax && unorderedKeys.length === 0) return new Set();
  const recorded = new Set(unorderedKeys.map(idOf));
  const ids = keyPermission.map(({ key }) => idOf(key));
  return new Set(ids.filter((id, i) => id === ids[i - 1] || recorded.has(id)));
}

/** Returns the role with other permissions. It records the unordered keys only if those no longer reveal them all. */
export function withPermissions(role: Role, keyPermission: Permission[]): Role {
  const plain = { name: role.name, keyPermission, unorderedKeys: [] };
  const present = new Set(keyPermission.map(({ key }) => idOf(key)));
  const remaining = [...unorderedKeysOf(role)].filter((id) => present.has(id));
  const revealed = unorderedKeysOf(plain);
  if (remaining.every((id) => revealed.has(id))) return plain;
  return { ...plain, unorderedKeys: remaining.map((id) => Buffer.from(id, "latin1")) };
}

/**
 * Returns whether a grant must follow a revoke of its range, to have the same effect on every member. The range's
 * current access is not considered, because another grant can widen it before this one is applied.
 */
function needsRevoke(role: Role, granted: Permission): boolean {
  return granted.permType !== PermissionType.READWRITE && unorderedKeysOf(role).has(idOf(granted.key));
}

/** How to propose a grant. */
export type GrantPlan = "alone" | "afterRevoke" | "never";

/**
 * Returns how to propose a grant so that its range has exactly the granted access afterwards. A grant that etcd would
 * add to other access is never proposed: its caller may expect either result.
 */
export function planOf(role: Role, granted: Permission): GrantPlan {
  if (needsRevoke(role, granted)) return "afterRevoke";
  return applyGrant(role.keyPermission, granted).narrowing === "ignored" ? "never" : "alone";
}

/**
 * Returns how to propose a grant to a cluster with etcd members. Concurrent grants can make any key unordered before this
 * one is applied, so only a revoke makes its effect certain.
 */
export function planNextToEtcd(role: Role | undefined, granted: Permission): GrantPlan {
  if (granted.permType === PermissionType.READWRITE) return "alone";
  return role !== undefined && planOf(role, granted) === "never" ? "never" : "afterRevoke";
}

/** Returns whether applying a grant to the role can leave members with different access. */
export function isAmbiguous(role: Role, granted: Permission): boolean {
  return role.keyPermission.some((entry) => exceeds(entry, granted)) && needsRevoke(role, granted);
}

interface GrantResult {
  readonly permissions: Permission[];
  /** Whether the grant was meant to withdraw access and did, if that depends on the order of entries. Otherwise null. */
  readonly narrowing: "applied" | "ignored" | null;
}

export function applyGrant(before: readonly Permission[], granted: Permission): GrantResult {
  const lower = before.filter(({ key }) => Buffer.compare(key, granted.key) < 0);
  const sameKey = before.filter(({ key }) => Buffer.compare(key, granted.key) === 0);
  const higher = before.slice(lower.length + sameKey.length);
  const isReplaced = sameKey[0] !== undefined && hasRange(sameKey[0], granted.key, granted.rangeEnd);
  let entries = isReplaced ? sameKey.with(0, granted) : [...sameKey, granted];
  // In a larger role, any of the entries may be first on a peer. Narrowing them all never allows more than it does.
  if (before.length > orderedEntriesMax) entries = entries.map((entry) => (exceeds(entry, granted) ? granted : entry));
  const allowMore = (list: readonly Permission[]): boolean => list.some((entry) => exceeds(entry, granted));
  const permissions = [...lower, ...entries, ...higher];
  if (sameKey.length < 2 || !allowMore(sameKey)) return { permissions, narrowing: null };
  return { permissions, narrowing: allowMore(entries) ? "ignored" : "applied" };
}
