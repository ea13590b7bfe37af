/**
 * The replicated auth state: users, roles, and whether authentication is enabled. It is stored in etcd's buckets, byte
 * for byte as etcd does, except for large roles (grants.ts). Changes increment the auth revision, by which outdated
 * tokens are recognized.
 *
 * Thread: apply. Invariant: a method's writes and result depend only on the store and the request. Each mutating method
 * returns the error class if it rejects the request, or null.
 */
import { isOpenEnd, type Logger } from "../../platform/base/index.js";
import {
  type EtcdErrorClass,
  ErrInvalidAuthManagement,
  ErrNameTooLong,
  ErrPasswordForNoPasswordUser,
  ErrPermissionNotGiven,
  ErrPermissionNotGranted,
  ErrRoleAlreadyExists,
  ErrRoleEmpty,
  ErrRoleNotFound,
  ErrRoleNotGranted,
  ErrRootRoleNotExist,
  ErrRootUserNotExist,
  ErrUserAlreadyExists,
  ErrUserEmpty,
  ErrUserNotFound,
} from "../../proto/errors/index.js";
import {
  type AuthRoleGrantPermissionRequest,
  type AuthRoleRevokePermissionRequest,
  type AuthUserAddRequest,
  type AuthUserChangePasswordRequest,
  type AuthUserGrantRoleRequest,
  type AuthUserRevokeRoleRequest,
  decodeRole,
  decodeUser,
  encodeRole,
  encodeUser,
  type Permission,
  PermissionType,
  type Role,
  type User as StoredUser,
} from "../../proto/index.js";
import { Bucket, nameBytesMax, type Backend, type SmallBucket } from "../../storage/backend/index.js";
import {
  applyGrant,
  hasRange,
  isAmbiguous,
  needsRevoke,
  planNextToEtcd,
  unorderedKeysOf,
  withPermissions,
  type GrantPlan,
} from "./grants.js";
import { bytesOfName, nameFromBytes } from "./names.js";
import type { RightsChange } from "./rights-replica.js";
import { mergeRights, type Rights, type RoleExtensions, rootName } from "./rights.js";

/** bcrypt uses only this many bytes of a password. */
export const passwordBytesMax = 72;
const encoder = new TextEncoder();
const enabledKey = encoder.encode("authEnabled");
const revisionKey = encoder.encode("authRevision");
/** Auth revision of a new store. */
const firstRevision = 1;
const narrowingWarnings = {
  ignored: "narrowing a permission had no effect; revoke the range, then grant it",
  applied: "narrowing a permission may have no effect on other members; revoke the range, then grant it",
} as const;
const ambiguousGrantError = "members may now disagree on a permission, and diverge; revoke the range, then grant it";

/** A user, with the names of its roles as strings. */
interface User extends Omit<StoredUser, "roles"> {
  readonly roles: readonly string[];
}

export interface AuthObserver {
  rightsChanged(change: RightsChange): void;
  /** Called when authentication was enabled or disabled, or a snapshot has replaced the state. */
  reset(): void;
}

/** The root role's implicit permission: read and write access to every key. */
const rootPermission: Permission = {
  permType: PermissionType.READWRITE,
  key: new Uint8Array(0),
  rangeEnd: Uint8Array.of(0),
};

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString();
}

/** Returns whether a user or role name is too long to be stored. */
export function isNameTooLong(name: string): boolean {
  return bytesOfName(name).length > nameBytesMax;
}

function readUser(bytes: Uint8Array): User {
  const stored = decodeUser(bytes);
  return { ...stored, roles: stored.roles.map(nameFromBytes) };
}

/** Sorts by bytes, as Go sorts strings. */
function sorted(names: readonly string[]): string[] {
  return names.toSorted((a, b) => Buffer.compare(bytesOfName(a), bytesOfName(b)));
}

function load<T extends { name: Uint8Array }>(
  backend: Backend,
  bucket: SmallBucket,
  decode: (bytes: Uint8Array) => T,
): Map<string, T> {
  return new Map(backend.entries(bucket).map(({ key, value }) => [nameFromBytes(key), decode(value)]));
}

function roleChange(name: string, record: Uint8Array): RightsChange {
  return { kind: "role", name, record: Buffer.from(record).toString("base64") };
}

function extensionsChange({ included, anonymous }: RoleExtensions): RightsChange {
  return { kind: "extensions", included: [...included], anonymous };
}

export class AuthStore {
  readonly #backend: Backend;
  readonly #logger: Logger;
  #users: Map<string, User>;
  #roles: Map<string, Role>;
  #isEnabled: boolean;
  #revision: number;
  /** Cache of merged permissions by user name, filled on demand. "" stands for callers without credentials. */
  readonly #rights = new Map<string, Rights>();
  #extensions: RoleExtensions = { included: new Map(), anonymous: [] };
  observer: AuthObserver | undefined = undefined;

  /** Loads the auth state from the backend. */
  constructor(backend: Backend, logger: Logger) {
    this.#backend = backend;
    this.#logger = logger;
    this.#users = load(backend, Bucket.AuthUsers, readUser);
    this.#roles = load(backend, Bucket.AuthRoles, decodeRole);
    this.#isEnabled = backend.get(Bucket.Auth, enabledKey)?.[0] === 1;
    const revision = backend.get(Bucket.Auth, revisionKey);
    this.#revision = revision === undefined ? firstRevision : Number(Buffer.from(revision).readBigUInt64BE());
  }

  /** Replaces this store's state with that of `other`, which was loaded from a snapshot. */
  adopt(other: AuthStore): void {
    this.#users = other.#users;
    this.#roles = other.#roles;
    this.#isEnabled = other.#isEnabled;
    this.#revision = other.#revision;
    this.extensions = other.#extensions;
    this.observer?.reset();
  }

  /** Yields the changes that bring an empty `RightsReplica` up to date. The store may change between two of them. */
  *asChanges(): Generator<RightsChange> {
    yield { kind: "revision", revision: this.#revision };
    yield extensionsChange(this.#extensions);
    for (const [name, { roles }] of this.#users) yield { kind: "user", name, roles };
    for (const [name, role] of this.#roles) yield roleChange(name, encodeRole(role));
  }

  /** Writes the initial auth revision to a new store, as etcd does before the first entry. */
  initialize(): void {
    if (this.#backend.get(Bucket.Auth, revisionKey) === undefined)
      this.#backend.putOutsideEntry(Bucket.Auth, revisionKey, this.#revisionBytes);
  }

  get isEnabled(): boolean {
    return this.#isEnabled;
  }
  get revision(): number {
    return this.#revision;
  }
  /** The part of the auth state that the main thread needs. */
  get state(): { readonly isEnabled: boolean; readonly revision: number } {
    return { isEnabled: this.#isEnabled, revision: this.#revision };
  }

  get counts(): { readonly users: number; readonly roles: number } {
    return { users: this.#users.size, roles: this.#roles.size };
  }

  /** User names, sorted. */
  get userNames(): string[] {
    return sorted([...this.#users.keys()]);
  }
  get roleNames(): string[] {
    return sorted([...this.#roles.keys()]);
  }

  userOf(name: string): User | undefined {
    return this.#users.get(name);
  }

  /** Returns a role's permissions, or undefined if the role does not exist. */
  permissionsOf(role: string): readonly Permission[] | undefined {
    return role === rootName && this.#roles.has(role) ? [rootPermission] : this.#roles.get(role)?.keyPermission;
  }

  /** Returns whether members may hold the permissions of one of the user's roles in different orders. */
  hasUnorderedRole(user: string): boolean {
    const roles = this.#users.get(user)?.roles.flatMap((name) => this.#roles.get(name) ?? []) ?? [];
    return roles.some((role) => unorderedKeysOf(role).size > 0);
  }

  set extensions(extensions: RoleExtensions) {
    this.#extensions = extensions;
    this.#rights.clear();
    this.observer?.rightsChanged(extensionsChange(extensions));
  }

  /**
   * Returns a user's merged permissions, or undefined if the user does not exist. The name "" stands for callers
   * without credentials, and gives undefined if they have no roles.
   */
  rightsOf(name: string): Rights | undefined {
    const known = this.#rights.get(name);
    if (known !== undefined) return known;
    const { anonymous, included } = this.#extensions;
    const directRoles = name === "" ? anonymous : (this.#users.get(name)?.roles ?? []);
    if (directRoles.length === 0 && !this.#users.has(name)) return undefined;
    const rights = mergeRights(directRoles, included, (role) => this.#roles.get(role)?.keyPermission ?? []);
    this.#rights.set(name, rights);
    return rights;
  }

  enable(): EtcdErrorClass | null {
    if (this.#isEnabled) {
      this.#logger.info("authentication is already enabled; ignored auth enable request");
      return null;
    }
    const root = this.#users.get(rootName);
    if (root === undefined) return ErrRootUserNotExist;
    if (!root.roles.includes(rootName)) return ErrRootRoleNotExist;
    this.#setEnabled(true);
    this.#logger.info("enabled authentication");
    return null;
  }

  disable(): null {
    if (!this.#isEnabled) return null;
    this.#setEnabled(false);
    this.#bumpRevision();
    this.#logger.info("disabled authentication");
    return null;
  }

  addUser({ name, options = { noPassword: false }, hashedPassword }: AuthUserAddRequest): EtcdErrorClass | null {
    if (name === "") return ErrUserEmpty;
    if (isNameTooLong(name)) return ErrNameTooLong;
    if (this.#users.has(name)) return ErrUserAlreadyExists;
    const password = options.noPassword ? new Uint8Array(0) : decodeBase64(hashedPassword);
    if (password === null) return ErrPasswordForNoPasswordUser;
    this.#putUser({ name: bytesOfName(name), password, roles: [], options });
    this.#bumpRevision();
    this.#logger.info("added a user", { "user-name": name });
    return null;
  }

  deleteUser(name: string): EtcdErrorClass | null {
    if (this.#isEnabled && name === rootName) {
      this.#logger.error("cannot delete 'root' user", { "user-name": name });
      return ErrInvalidAuthManagement;
    }
    const user = this.#users.get(name);
    if (user === undefined) return ErrUserNotFound;
    this.#users.delete(name);
    this.#backend.delete(Bucket.AuthUsers, bytesOfName(name));
    this.observer?.rightsChanged({ kind: "user", name, roles: null });
    this.#bumpRevision();
    this.#logger.info("deleted a user", { "user-name": name, "user-roles": user.roles });
    return null;
  }

  changePassword({ name, hashedPassword }: AuthUserChangePasswordRequest): EtcdErrorClass | null {
    const user = this.#users.get(name);
    if (user === undefined) return ErrUserNotFound;
    const password = user.options?.noPassword === true ? new Uint8Array(0) : decodeBase64(hashedPassword);
    if (password === null) return ErrPasswordForNoPasswordUser;
    this.#putUser({ ...user, password });
    this.#bumpRevision();
    this.#logger.info("changed a password of a user", { "user-name": name, "user-roles": user.roles });
    return null;
  }

  grantRole({ user: name, role }: AuthUserGrantRoleRequest): EtcdErrorClass | null {
    const user = this.#users.get(name);
    if (user === undefined) return ErrUserNotFound;
    if (role !== rootName && !this.#roles.has(role)) return ErrRoleNotFound;
    const fields = { "user-name": name, "user-roles": user.roles };
    if (user.roles.includes(role)) {
      this.#logger.warn("ignored grant role request to a user", { ...fields, "duplicate-role-name": role });
      return null;
    }
    const roles = sorted([...user.roles, role]);
    this.#putUser({ ...user, roles });
    this.#bumpRevision();
    this.#logger.info("granted a role to a user", { ...fields, "user-roles": roles, "added-role-name": role });
    return null;
  }

  revokeRole({ name, role }: AuthUserRevokeRoleRequest): EtcdErrorClass | null {
    if (this.#isEnabled && name === rootName && role === rootName) {
      this.#logger.error("'root' user cannot revoke 'root' role", { "user-name": name, "role-name": role });
      return ErrInvalidAuthManagement;
    }
    const user = this.#users.get(name);
    if (user === undefined) return ErrUserNotFound;
    if (!user.roles.includes(role)) return ErrRoleNotGranted;
    const roles = user.roles.filter((other) => other !== role);
    this.#putUser({ ...user, roles });
    this.#bumpRevision();
    this.#logger.info("revoked a role from a user", {
      "user-name": name,
      "old-user-roles": user.roles,
      "new-user-roles": roles,
      "revoked-role-name": role,
    });
    return null;
  }

  addRole(name: string): EtcdErrorClass | null {
    if (name === "") return ErrRoleEmpty;
    if (isNameTooLong(name)) return ErrNameTooLong;
    if (this.#roles.has(name)) return ErrRoleAlreadyExists;
    this.#putRole({ name: bytesOfName(name), keyPermission: [], unorderedKeys: [] });
    this.#bumpRevision();
    this.#logger.info("created a role", { "role-name": name });
    return null;
  }

  deleteRole(name: string): EtcdErrorClass | null {
    if (this.#isEnabled && name === rootName) {
      this.#logger.error("cannot delete 'root' role", { "role-name": name });
      return ErrInvalidAuthManagement;
    }
    if (!this.#roles.delete(name)) return ErrRoleNotFound;
    this.#backend.delete(Bucket.AuthRoles, bytesOfName(name));
    this.observer?.rightsChanged({ kind: "role", name, record: null });
    for (const user of this.#users.values()) {
      if (user.roles.includes(name)) this.#putUser({ ...user, roles: user.roles.filter((role) => role !== name) });
    }
    this.#bumpRevision();
    this.#logger.info("deleted a role", { "role-name": name });
    return null;
  }

  /** Returns whether the grant must be proposed after a revoke of its range; see grants.ts. */
  needsRevoke({ name, perm }: AuthRoleGrantPermissionRequest): boolean {
    const role = this.#roles.get(name);
    return role !== undefined && perm !== undefined && isGrantable(perm) && needsRevoke(role, perm);
  }

  /** Returns how to propose the grant if the cluster has etcd members. */
  planNextToEtcd({ name, perm }: AuthRoleGrantPermissionRequest): GrantPlan {
    return perm !== undefined && isGrantable(perm) ? planNextToEtcd(this.#roles.get(name), perm) : "alone";
  }

  /** Returns whether applying the grant now can leave members with different access. */
  isAmbiguous({ name, perm }: AuthRoleGrantPermissionRequest): boolean {
    const role = this.#roles.get(name);
    return role !== undefined && perm !== undefined && isAmbiguous(role, perm);
  }

  grantPermission({ name, perm }: AuthRoleGrantPermissionRequest): EtcdErrorClass | null {
    if (perm === undefined) return ErrPermissionNotGiven;
    if (!isGrantable(perm)) return ErrInvalidAuthManagement;
    const role = this.#roles.get(name);
    if (role === undefined) return ErrRoleNotFound;
    const { permissions, narrowing } = applyGrant(role.keyPermission, copyOfPermission(perm));
    this.#putRole(withPermissions(role, permissions));
    this.#bumpRevision();
    const range = { key: textOf(perm.key), "range-end": textOf(perm.rangeEnd) };
    this.#logger.info("granted/updated a permission to a user", {
      "user-name": name,
      "permission-name": ["READ", "WRITE", "READWRITE"][perm.permType] ?? "",
      ...range,
    });
    if (isAmbiguous(role, perm)) this.#logger.error(ambiguousGrantError, { "role-name": name, ...range });
    else if (narrowing !== null) this.#logger.warn(narrowingWarnings[narrowing], { "role-name": name, ...range });
    return null;
  }

  revokePermission({ role: name, key, rangeEnd }: AuthRoleRevokePermissionRequest): EtcdErrorClass | null {
    const role = this.#roles.get(name);
    if (role === undefined) return ErrRoleNotFound;
    const keyPermission = role.keyPermission.filter((perm) => !hasRange(perm, key, rangeEnd));
    if (keyPermission.length === role.keyPermission.length) return ErrPermissionNotGranted;
    this.#putRole(withPermissions(role, keyPermission));
    this.#bumpRevision();
    this.#logger.info("revoked a permission on range", {
      "role-name": name,
      key: textOf(key),
      "range-end": textOf(rangeEnd),
    });
    return null;
  }

  /** Increments the auth revision after permissions were changed by state outside this store. */
  rightsChanged(): void {
    this.#bumpRevision();
  }

  #putUser(user: User): void {
    const name = nameFromBytes(user.name);
    this.#users.set(name, user);
    this.observer?.rightsChanged({ kind: "user", name, roles: user.roles });
    this.#backend.put(Bucket.AuthUsers, user.name, encodeUser({ ...user, roles: user.roles.map(bytesOfName) }));
  }

  #putRole(role: Role): void {
    const name = nameFromBytes(role.name);
    const record = encodeRole(role);
    this.#roles.set(name, role);
    this.observer?.rightsChanged(roleChange(name, record));
    this.#backend.put(Bucket.AuthRoles, role.name, record);
  }

  #setEnabled(isEnabled: boolean): void {
    this.#isEnabled = isEnabled;
    this.#backend.put(Bucket.Auth, enabledKey, Uint8Array.of(isEnabled ? 1 : 0));
    this.observer?.reset();
  }

  #bumpRevision(): void {
    this.#revision++;
    this.#rights.clear();
    this.observer?.rightsChanged({ kind: "revision", revision: this.#revision });
    this.#backend.put(Bucket.Auth, revisionKey, this.#revisionBytes);
  }

  get #revisionBytes(): Uint8Array {
    const bytes = new Uint8Array(8);
    new DataView(bytes.buffer).setBigUint64(0, BigInt(this.#revision));
    return bytes;
  }
}

/**
 * Returns whether a permission's range is valid: the key is not empty, and the range end, if any, is open or after the
 * key.
 */
function isGrantable({ key, rangeEnd }: Permission): boolean {
  if (key.length === 0) return false;
  return rangeEnd.length === 0 || isOpenEnd(rangeEnd) || Buffer.compare(key, rangeEnd) < 0;
}

/** Copies a permission, because the bytes of a decoded request are views into its entry. */
function copyOfPermission({ permType, key, rangeEnd }: Permission): Permission {
  return { permType, key: Uint8Array.from(key), rangeEnd: Uint8Array.from(rangeEnd) };
}

/**
 * Decodes like Go's base64.StdEncoding: padding is required and newlines are ignored. Returns null if `text` is
 * malformed.
 */
function decodeBase64(text: string): Uint8Array | null {
  const letters = text.replaceAll(/[\r\n]/g, "");
  const isValid = letters.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(letters);
  return isValid ? new Uint8Array(Buffer.from(letters, "base64")) : null;
}
