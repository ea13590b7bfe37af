/** A user's effective key permissions: the merged ranges of all of the user's roles. */
import { compareBytes, isOpenEnd, latin1Of } from "../../platform/base/index.js";
import { type Permission, PermissionType } from "../../proto/index.js";
import { BackwardRanges, dependsOnOrder } from "./backward-ranges.js";
import { type KeyRange, RangeSet } from "./range-set.js";

/** The kind of access requested for a key or range. */
export const Access = { Read: 0, Write: 1 } as const;
export type Access = (typeof Access)[keyof typeof Access];

/** The name of the administrator, and of the role that allows everything. */
export const rootName = "root";

/** etcd-ts extensions to roles. They are stored outside the auth buckets. */
export interface RoleExtensions {
  /** For each role, the other roles whose permissions it includes. */
  readonly included: ReadonlyMap<string, readonly string[]>;
  /** Roles of callers without credentials. */
  readonly anonymous: readonly string[];
}

function rangeOf({ key, rangeEnd }: Permission): KeyRange {
  if (rangeEnd.length === 0) {
    const next = new Uint8Array(key.length + 1);
    next.set(key);
    return { start: key, end: next };
  }
  return { start: key, end: isOpenEnd(rangeEnd) ? null : rangeEnd };
}

/** Returns whether a request's range ends before it starts. */
export function isBackward({ key, rangeEnd }: Pick<Permission, "key" | "rangeEnd">): boolean {
  return rangeEnd.length > 0 && !isOpenEnd(rangeEnd) && Buffer.compare(rangeEnd, key) < 0;
}

/** The ranges on which one kind of access is granted. */
class GrantedRanges {
  readonly #ranges: readonly KeyRange[];
  readonly #merged: RangeSet;
  /** Built on first use, because backward ranges are very rare. */
  #backward: BackwardRanges | null = null;
  #text: string | null = null;

  constructor(ranges: readonly KeyRange[]) {
    this.#ranges = ranges;
    this.#merged = new RangeSet(ranges);
  }

  get text(): string {
    return (this.#text ??= JSON.stringify(
      this.#ranges.map(({ start, end }) => [latin1Of(start), end && latin1Of(end)]),
    ));
  }

  intersect(range: KeyRange): KeyRange[] {
    return this.#merged.intersect(range);
  }

  dependsOnOrder(key: Uint8Array, rangeEnd: Uint8Array): boolean {
    return isBackward({ key, rangeEnd }) && dependsOnOrder(this.#ranges, key, rangeEnd);
  }

  covers(bytes: Uint8Array, start: number, end: number, endStart: number, endEnd: number): boolean {
    if (endStart === endEnd) return this.#merged.hasKey(bytes, start, end);
    if (isOpenEnd(bytes, endStart, endEnd)) return this.#merged.hasAllFrom(bytes, start, end);
    const key = bytes.subarray(start, end);
    if (compareBytes(key, bytes, endStart, endEnd) < 0) {
      return this.#merged.hasRange(bytes, start, end, endStart, endEnd);
    }
    this.#backward ??= new BackwardRanges(this.#ranges);
    return this.#backward.allow(key, bytes.subarray(endStart, endEnd));
  }
}

export class Rights {
  readonly isRoot: boolean;
  readonly #read: GrantedRanges;
  readonly #write: GrantedRanges;

  /** `permissions` must be in the order of the user's roles. */
  constructor(isRoot: boolean, permissions: readonly Permission[]) {
    const allowing = (type: number): KeyRange[] =>
      permissions.filter(({ permType }) => permType === type || permType === PermissionType.READWRITE).map(rangeOf);
    this.isRoot = isRoot;
    this.#read = new GrantedRanges(allowing(PermissionType.READ));
    this.#write = new GrantedRanges(allowing(PermissionType.WRITE));
  }

  /** A text that is equal only for rights that allow the same reads. */
  get readableText(): string {
    return this.isRoot ? rootName : this.#read.text;
  }

  /** Returns whether the result of `allows` for this range can depend on the order of the permissions. */
  dependsOnOrder(access: Access, key: Uint8Array, rangeEnd: Uint8Array): boolean {
    return !this.isRoot && (access === Access.Read ? this.#read : this.#write).dependsOnOrder(key, rangeEnd);
  }

  /** Returns the parts of `range` that may be read, in order. */
  readableParts(range: KeyRange): KeyRange[] {
    return this.isRoot ? [range] : this.#read.intersect(range);
  }

  /**
   * Returns whether access is allowed to the key `bytes[start, end)` or, if `bytes[endStart, endEnd)` is not empty, to
   * the range up to that range_end.
   */
  allows(access: Access, bytes: Uint8Array, start: number, end: number, endStart: number, endEnd: number): boolean {
    if (this.isRoot) return true;
    return (access === Access.Read ? this.#read : this.#write).covers(bytes, start, end, endStart, endEnd);
  }
}

/** Merges the permissions of `directRoles` and of the roles that they include. */
export function mergeRights(
  directRoles: readonly string[],
  included: RoleExtensions["included"],
  permissionsOf: (role: string) => readonly Permission[],
): Rights {
  const roles = new Set(directRoles);
  // A Set iterator also visits the roles added here, which makes inclusion transitive.
  for (const role of roles) for (const other of included.get(role) ?? []) roles.add(other);
  return new Rights(roles.has(rootName), [...roles].flatMap(permissionsOf));
}
