/** The Auth service. */
import { prefixEnd } from "../../../platform/base/index.js";
import { authRpc, type Permission as PermissionMessage } from "../../../proto/index.js";
import type { Auth, Permission, PermissionKeys } from "../api/admin.js";
import type { CallOptions } from "../api/common.js";
import { checkString } from "../arguments.js";
import { wholeKeyspace } from "../follow.js";
import { keyToString } from "../keys.js";
import type { Rpc } from "../rpc.js";

/** The access levels in the order of their numbers. */
const accessLevels = ["read", "write", "readwrite"] as const;

function toPermission({ permType, key, rangeEnd }: PermissionMessage): Permission {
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
    return (await this.#rpc.call(authRpc.AuthStatus, {}, options)).enabled;
  }

  async enable(options?: CallOptions): Promise<void> {
    await this.#rpc.call(authRpc.AuthEnable, {}, options);
  }

  async disable(options?: CallOptions): Promise<void> {
    await this.#rpc.call(authRpc.AuthDisable, {}, options);
  }

  async users(options?: CallOptions): Promise<string[]> {
    return (await this.#rpc.call(authRpc.UserList, {}, options)).users;
  }

  async addUser(name: string, password: string | null, options?: CallOptions): Promise<void> {
    const credentials =
      password === null ? { options: { noPassword: true } } : { password: checkString("the password", password) };
    await this.#rpc.call(authRpc.UserAdd, { name, ...credentials }, options);
  }

  async deleteUser(name: string, options?: CallOptions): Promise<void> {
    await this.#rpc.call(authRpc.UserDelete, { name }, options);
  }

  async changePassword(name: string, password: string, options?: CallOptions): Promise<void> {
    const request = { name, password: checkString("the password", password) };
    await this.#rpc.call(authRpc.UserChangePassword, request, options);
  }

  async rolesOf(name: string, options?: CallOptions): Promise<string[]> {
    return (await this.#rpc.call(authRpc.UserGet, { name }, options)).roles;
  }

  async grantRole(user: string, role: string, options?: CallOptions): Promise<void> {
    await this.#rpc.call(authRpc.UserGrantRole, { user, role }, options);
  }

  async revokeRole(name: string, role: string, options?: CallOptions): Promise<void> {
    await this.#rpc.call(authRpc.UserRevokeRole, { name, role }, options);
  }

  async roles(options?: CallOptions): Promise<string[]> {
    return (await this.#rpc.call(authRpc.RoleList, {}, options)).roles;
  }

  async addRole(name: string, options?: CallOptions): Promise<void> {
    await this.#rpc.call(authRpc.RoleAdd, { name }, options);
  }

  async deleteRole(role: string, options?: CallOptions): Promise<void> {
    await this.#rpc.call(authRpc.RoleDelete, { role }, options);
  }

  async permissionsOf(role: string, options?: CallOptions): Promise<Permission[]> {
    return (await this.#rpc.call(authRpc.RoleGet, { role }, options)).perm.map(toPermission);
  }

  async grantPermission(name: string, permission: Permission, options?: CallOptions): Promise<void> {
    const permType = accessLevels.indexOf(permission.access);
    if (permType < 0) throw new TypeError(`access must be one of ${accessLevels.join(", ")}`);
    const perm = { permType, ...wholeKeyspace.keyOrRange(permission) };
    await this.#rpc.call(authRpc.RoleGrantPermission, { name, perm }, options);
  }

  async revokePermission(role: string, keys: PermissionKeys, options?: CallOptions): Promise<void> {
    const request = { role, ...wholeKeyspace.keyOrRange(keys) };
    await this.#rpc.call(authRpc.RoleRevokePermission, request, options);
  }
}
