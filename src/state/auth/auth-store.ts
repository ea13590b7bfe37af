/**
 * The replicated auth state: users, roles, and whether authentication is enabled. It is stored in etcd's buckets, byte
 * for byte as etcd does, except for large roles (grants.ts). Changes increment the auth revision, by which outdated
 * tokens are recognized.
 *
 * Thread: apply. Invariant: a method's writes and result depend only on the store and the request. Each mutating method
 * returns the error class if it rejects the request, or null.
 */
import { copyOf, isOpenEnd, type LogFields, type Logger } from "../../platform/base/index.js";
import {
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
  type EtcdErrorClass,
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
  planNextToEtcd,
  planOf,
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

/** A user, with the names of its roles as strings. */
interface User extends Omit<StoredUser, "roles"> {
  readonly roles: readonly string[];
}

/** The new value of one record. Null deletes it. */
type Edit =
  | { readonly name: string; readonly user: User | null }
  | { readonly name: string; readonly role: Role | null };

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

const permissionNames = new Map<number, string>(Object.entries(PermissionType).map(([name, type]) => [type, name]));

/** Log messages for a grant that may not have withdrawn the access that it was meant to; see grants.ts. */
const narrowingMessages = {
  ambiguous: "members may now disagree on a permission, and diverge; revoke the range, then grant it",
  applied: "narrowing a permission may have no effect on other members; revoke the range, then grant it",
  ignored: "narrowing a permission had no effect; revoke the range, then grant it",
};

/** Returns whether a user or role name is too long to be stored. */
export function isNameTooLong(name: string): boolean {
  return bytesOfName(name).length > nameBytesMax;
}

function readUser(bytes: Uint8Array): User {
  const stored = decodeUser(bytes);
  return { ...stored, roles: stored.roles.map(nameFromBytes) };
}

/** Returns the user with a password hash that is given in padded Base64, or undefined if that is malformed. */
function withPassword(user: Omit<User, "password">, hash: string): User | undefined {
  if (user.options?.noPassword === true) return { ...user, password: new Uint8Array(0) };
  const base64 = hash.replace(/[\r\n]+/g, "");
  const isValid = base64.length % 4 === 0 && !/[^A-Za-z0-9+/]/.test(base64.replace(/==?$/, ""));
  return isValid ? { ...user, password: copyOf(Buffer.from(base64, "base64")) } : undefined;
}

function withoutRole(user: User, role: string): User {
  return { ...user, roles: user.roles.filter((name) => name !== role) };
}

function userFields(name: string, { roles }: User): LogFields {
  return { "user-name": name, "user-roles": roles };
}

function rangeFields({ key, rangeEnd }: Pick<Permission, "key" | "rangeEnd">): LogFields {
  return { key: Buffer.from(key).toString(), "range-end": Buffer.from(rangeEnd).toString() };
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
  /** Changes whenever the result of a permission check may have changed. Unlike the revision, it is not stored. */
  generation = 0;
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

  /**
   * Returns the users whose tokens may have been invalidated between this state and `later`. After any change, that is
   * all of them: if authentication was disabled and enabled again, only the revision shows it.
   */
  usersInvalidatedIn(later: AuthStore): string[] {
    return later.#revision === this.#revision ? [] : [...this.#users.keys()];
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
    this.generation++;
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
    // Unlike every other change, this one keeps the revision.
    this.#setEnabled(true);
    this.#logger.info("enabled authentication");
    return null;
  }

  disable(): null {
    if (!this.#isEnabled) return null;
    this.#setEnabled(false);
    return this.#commit([], "disabled authentication");
  }

  addUser({ name, options, hashedPassword }: AuthUserAddRequest): EtcdErrorClass | null {
    if (name === "") return ErrUserEmpty;
    if (isNameTooLong(name)) return ErrNameTooLong;
    if (this.#users.has(name)) return ErrUserAlreadyExists;
    const noPassword = options?.noPassword ?? false;
    const user = withPassword({ name: copyOf(bytesOfName(name)), roles: [], options: { noPassword } }, hashedPassword);
    if (user === undefined) return ErrPasswordForNoPasswordUser;
    return this.#commit([{ name, user }], "added a user", { "user-name": name });
  }

  deleteUser(name: string): EtcdErrorClass | null {
    if (this.#isProtected(name)) return this.#rejectLockout("cannot delete 'root' user", { "user-name": name });
    const user = this.#users.get(name);
    if (user === undefined) return ErrUserNotFound;
    return this.#commit([{ name, user: null }], "deleted a user", userFields(name, user));
  }

  changePassword({ name, hashedPassword }: AuthUserChangePasswordRequest): EtcdErrorClass | null {
    const user = this.#users.get(name);
    if (user === undefined) return ErrUserNotFound;
    const changed = withPassword(user, hashedPassword);
    if (changed === undefined) return ErrPasswordForNoPasswordUser;
    return this.#commit([{ name, user: changed }], "changed a password of a user", userFields(name, user));
  }

  grantRole({ user: name, role }: AuthUserGrantRoleRequest): EtcdErrorClass | null {
    const user = this.#users.get(name);
    if (user === undefined) return ErrUserNotFound;
    // The root role needs no record.
    if (!this.#roles.has(role) && role !== rootName) return ErrRoleNotFound;
    if (user.roles.includes(role)) {
      this.#logger.warn("ignored grant role request to a user", {
        ...userFields(name, user),
        "duplicate-role-name": role,
      });
      return null;
    }
    const changed = { ...user, roles: sorted([...user.roles, role]) };
    const fields = { ...userFields(name, changed), "added-role-name": role };
    return this.#commit([{ name, user: changed }], "granted a role to a user", fields);
  }

  revokeRole({ name, role }: AuthUserRevokeRoleRequest): EtcdErrorClass | null {
    if (this.#isProtected(name) && this.#isProtected(role))
      return this.#rejectLockout("'root' user cannot revoke 'root' role", { "user-name": name, "role-name": role });
    const user = this.#users.get(name);
    if (user === undefined) return ErrUserNotFound;
    if (!user.roles.includes(role)) return ErrRoleNotGranted;
    const changed = withoutRole(user, role);
    return this.#commit([{ name, user: changed }], "revoked a role from a user", {
      "user-name": name,
      "old-user-roles": user.roles,
      "new-user-roles": changed.roles,
      "revoked-role-name": role,
    });
  }

  addRole(name: string): EtcdErrorClass | null {
    if (name === "") return ErrRoleEmpty;
    if (isNameTooLong(name)) return ErrNameTooLong;
    if (this.#roles.has(name)) return ErrRoleAlreadyExists;
    const role = { name: copyOf(bytesOfName(name)), keyPermission: [], unorderedKeys: [] };
    return this.#commit([{ name, role }], "created a role", { "role-name": name });
  }

  deleteRole(name: string): EtcdErrorClass | null {
    if (this.#isProtected(name)) return this.#rejectLockout("cannot delete 'root' role", { "role-name": name });
    if (!this.#roles.has(name)) return ErrRoleNotFound;
    const revocations = [...this.#users]
      .filter(([, user]) => user.roles.includes(name))
      .map(([holder, user]) => ({ name: holder, user: withoutRole(user, name) }));
    return this.#commit([...revocations, { name, role: null }], "deleted a role", { "role-name": name });
  }

  /** Returns how to propose the grant; see grants.ts. */
  planOf({ name, perm }: AuthRoleGrantPermissionRequest): GrantPlan {
    const role = this.#roles.get(name);
    return role !== undefined && perm !== undefined && isGrantable(perm) ? planOf(role, perm) : "alone";
  }

  /** Returns how to propose the grant if the cluster has etcd members. */
  planNextToEtcd({ name, perm }: AuthRoleGrantPermissionRequest): GrantPlan {
    return perm !== undefined && isGrantable(perm) ? planNextToEtcd(this.#roles.get(name), perm) : "alone";
  }

  /** Returns whether applying the grant now can leave its range with more access, here or on other members. */
  mayKeepAccess({ name, perm }: AuthRoleGrantPermissionRequest): boolean {
    const role = this.#roles.get(name);
    return role !== undefined && perm !== undefined && (isAmbiguous(role, perm) || planOf(role, perm) === "never");
  }

  grantPermission({ name, perm }: AuthRoleGrantPermissionRequest): EtcdErrorClass | null {
    if (perm === undefined) return ErrPermissionNotGiven;
    if (!isGrantable(perm)) return ErrInvalidAuthManagement;
    const role = this.#roles.get(name);
    if (role === undefined) return ErrRoleNotFound;
    const granted = { permType: perm.permType, key: copyOf(perm.key), rangeEnd: copyOf(perm.rangeEnd) };
    const { permissions, narrowing } = applyGrant(role.keyPermission, granted);
    const range = rangeFields(granted);
    // etcd's log line calls the role a user.
    this.#commit([{ name, role: withPermissions(role, permissions) }], "granted/updated a permission to a user", {
      "user-name": name,
      "permission-name": permissionNames.get(granted.permType) ?? "",
      ...range,
    });
    if (isAmbiguous(role, granted)) this.#logger.error(narrowingMessages.ambiguous, { "role-name": name, ...range });
    else if (narrowing !== null) this.#logger.warn(narrowingMessages[narrowing], { "role-name": name, ...range });
    return null;
  }

  revokePermission({ role: name, key, rangeEnd }: AuthRoleRevokePermissionRequest): EtcdErrorClass | null {
    const role = this.#roles.get(name);
    if (role === undefined) return ErrRoleNotFound;
    const kept = role.keyPermission.filter((permission) => !hasRange(permission, key, rangeEnd));
    if (kept.length === role.keyPermission.length) return ErrPermissionNotGranted;
    const fields = { "role-name": name, ...rangeFields({ key, rangeEnd }) };
    return this.#commit([{ name, role: withPermissions(role, kept) }], "revoked a permission on range", fields);
  }

  /** Increments the auth revision after a change to this store, or to other state that permissions depend on. */
  rightsChanged(): void {
    this.#rights.clear();
    this.generation++;
    this.#revision++;
    this.#backend.put(Bucket.Auth, revisionKey, this.#revisionBytes);
    this.observer?.rightsChanged({ kind: "revision", revision: this.#revision });
  }

  /** Returns whether administrators would be locked out without the user or role of this name. */
  #isProtected(name: string): boolean {
    return this.#isEnabled && name === rootName;
  }

  #rejectLockout(message: string, fields: LogFields): EtcdErrorClass {
    this.#logger.error(message, fields);
    return ErrInvalidAuthManagement;
  }

  /** Carries out an accepted request: applies its edits as one new revision, and logs it. */
  #commit(edits: readonly Edit[], message: string, fields?: LogFields): null {
    for (const edit of edits) {
      const change = "user" in edit ? this.#setUser(edit.name, edit.user) : this.#setRole(edit.name, edit.role);
      this.observer?.rightsChanged(change);
    }
    this.rightsChanged();
    this.#logger.info(message, fields);
    return null;
  }

  #setUser(name: string, user: User | null): RightsChange {
    if (user === null) {
      this.#users.delete(name);
      this.#backend.delete(Bucket.AuthUsers, bytesOfName(name));
      return { kind: "user", name, roles: null };
    }
    const record = encodeUser({ ...user, roles: user.roles.map(bytesOfName) });
    this.#users.set(name, user);
    this.#backend.put(Bucket.AuthUsers, bytesOfName(name), record);
    return { kind: "user", name, roles: user.roles };
  }

  #setRole(name: string, role: Role | null): RightsChange {
    if (role === null) {
      this.#roles.delete(name);
      this.#backend.delete(Bucket.AuthRoles, bytesOfName(name));
      return { kind: "role", name, record: null };
    }
    const record = encodeRole(role);
    this.#roles.set(name, role);
    this.#backend.put(Bucket.AuthRoles, bytesOfName(name), record);
    return roleChange(name, record);
  }

  #setEnabled(isEnabled: boolean): void {
    this.#isEnabled = isEnabled;
    this.generation++;
    this.#backend.put(Bucket.Auth, enabledKey, Uint8Array.of(Number(isEnabled)));
    this.observer?.reset();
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
  return key.length > 0 && (rangeEnd.length === 0 || isOpenEnd(rangeEnd) || Buffer.compare(key, rangeEnd) < 0);
}
