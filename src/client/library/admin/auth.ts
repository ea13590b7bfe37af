/** The Auth service. */
import { prefixEnd } from "../../../platform/base/index.js";
import * as proto from "../../../proto/index.js";
import type { Auth, Permission, PermissionKeys } from "../api/admin.js";
import type { CallOptions } from "../api/common.js";
import { checkString } from "../arguments.js";
import { wholeKeyspace } from "../follow.js";
import { keyToString } from "../keys.js";
import { method, type Rpc } from "../rpc.js";

const status = method("Auth/AuthStatus", proto.encodeAuthStatusRequest, proto.decodeAuthStatusResponse);
const userList = method("Auth/UserList", proto.encodeAuthUserListRequest, proto.decodeAuthUserListResponse);
const userGet = method("Auth/UserGet", proto.encodeAuthUserGetRequest, proto.decodeAuthUserGetResponse);
const roleList = method("Auth/RoleList", proto.encodeAuthRoleListRequest, proto.decodeAuthRoleListResponse);
const roleGet = method("Auth/RoleGet", proto.encodeAuthRoleGetRequest, proto.decodeAuthRoleGetResponse);

/** The access levels in the order of their numbers. */
const accessLevels = ["read", "write", "readwrite"] as const;

function toPermission({ permType, key, rangeEnd }: proto.Permission): Permission {
  const access = accessLevels[permType]!;
  const [start, end] = [keyToString(key), keyToString(rangeEnd)];
  if (end === "") return { access, key: start };
  if (end === "\0") return start === "\0" || start === "" ? { access, prefix: "" } : { access, start };
  return prefixEnd(key).equals(rangeEnd) ? { access, prefix: start } : { access, start, end };
}

export class AuthCalls implements Auth {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  async isEnabled(options?: CallOptions): Promise<boolean> {
    return (await this.#rpc.call(status, {}, "repeatable", options)).enabled;
  }

  enable(options?: CallOptions): Promise<void> {
    return this.#change("AuthEnable", proto.encodeAuthEnableRequest, {}, options);
  }

  disable(options?: CallOptions): Promise<void> {
    return this.#change("AuthDisable", proto.encodeAuthDisableRequest, {}, options);
  }

  async users(options?: CallOptions): Promise<string[]> {
    return (await this.#rpc.call(userList, {}, "repeatable", options)).users;
  }

  async addUser(name: string, password: string | null, options?: CallOptions): Promise<void> {
    const credentials =
      password === null ? { options: { noPassword: true } } : { password: checkString("the password", password) };
    return this.#change("UserAdd", proto.encodeAuthUserAddRequest, { name, ...credentials }, options);
  }

  deleteUser(name: string, options?: CallOptions): Promise<void> {
    return this.#change("UserDelete", proto.encodeAuthUserDeleteRequest, { name }, options);
  }

  async changePassword(name: string, password: string, options?: CallOptions): Promise<void> {
    const request = { name, password: checkString("the password", password) };
    return this.#change("UserChangePassword", proto.encodeAuthUserChangePasswordRequest, request, options);
  }

  async rolesOf(name: string, options?: CallOptions): Promise<string[]> {
    return (await this.#rpc.call(userGet, { name }, "repeatable", options)).roles;
  }

  grantRole(user: string, role: string, options?: CallOptions): Promise<void> {
    return this.#change("UserGrantRole", proto.encodeAuthUserGrantRoleRequest, { user, role }, options);
  }

  revokeRole(name: string, role: string, options?: CallOptions): Promise<void> {
    return this.#change("UserRevokeRole", proto.encodeAuthUserRevokeRoleRequest, { name, role }, options);
  }

  async roles(options?: CallOptions): Promise<string[]> {
    return (await this.#rpc.call(roleList, {}, "repeatable", options)).roles;
  }

  addRole(name: string, options?: CallOptions): Promise<void> {
    return this.#change("RoleAdd", proto.encodeAuthRoleAddRequest, { name }, options);
  }

  deleteRole(role: string, options?: CallOptions): Promise<void> {
    return this.#change("RoleDelete", proto.encodeAuthRoleDeleteRequest, { role }, options);
  }

  async permissionsOf(role: string, options?: CallOptions): Promise<Permission[]> {
    return (await this.#rpc.call(roleGet, { role }, "repeatable", options)).perm.map(toPermission);
  }

  async grantPermission(name: string, permission: Permission, options?: CallOptions): Promise<void> {
    const permType = accessLevels.indexOf(permission.access);
    if (permType < 0) throw new TypeError(`access must be one of ${accessLevels.join(", ")}`);
    const perm = { permType, ...wholeKeyspace.keyOrRange(permission) };
    return this.#change("RoleGrantPermission", proto.encodeAuthRoleGrantPermissionRequest, { name, perm }, options);
  }

  async revokePermission(role: string, keys: PermissionKeys, options?: CallOptions): Promise<void> {
    const request = { role, ...wholeKeyspace.keyOrRange(keys) };
    return this.#change("RoleRevokePermission", proto.encodeAuthRoleRevokePermissionRequest, request, options);
  }

  /** The responses of all changes have the same form: only a header. */
  async #change<R>(name: string, encode: (request: R) => Uint8Array, request: R, options?: CallOptions): Promise<void> {
    await this.#rpc.call(method(`Auth/${name}`, encode, proto.decodeAuthEnableResponse), request, "write", options);
  }
}
