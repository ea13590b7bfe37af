/**
 * How a grant changes a role's list of permissions. Pure.
 *
 * The list is sorted by key, and may hold a range several times. A grant replaces only the first entry with its key, so
 * the order of entries with equal keys decides whether a grant can withdraw access. docs/security.md describes the
 * consequences.
 */
import { type Permission, PermissionType } from "../../proto/index.js";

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
