/**
 * Applies entries about users, roles and logins. Each change is posted to the main thread, which then sends the
 * response, so that the client's next call already sees the change on this member.
 *
 * Read-only auth requests have no effect. No server of this version proposes them.
 */
import { copyOf } from "../../platform/base/index.js";
import type { AuthStore } from "../../state/auth/index.js";
import { type EtcdErrorClass, ErrAuthFailed, ErrAuthNotEnabled } from "../../proto/errors/index.js";
import {
  decodeAuthRoleAddRequest,
  decodeAuthRoleDeleteRequest,
  decodeAuthRoleGrantPermissionRequest,
  decodeAuthRoleRevokePermissionRequest,
  decodeAuthUserAddRequest,
  decodeAuthUserChangePasswordRequest,
  decodeAuthUserDeleteRequest,
  decodeAuthUserGrantRoleRequest,
  decodeAuthUserRevokeRoleRequest,
  decodeInternalAuthenticateRequest,
  RequestField,
  type AuthUserAddRequest,
} from "../../proto/index.js";
import type { MembershipStore } from "../../state/membership/index.js";
import { hashPasswordSync } from "../../platform/native/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { TenantStore } from "./tenant-store.js";
import type { FromApply, Login } from "../messages/control.js";
import type { Authorizer } from "../requests/authorizer.js";
import { headerBytesMax, type HeaderWriter, noCall } from "../requests/response.js";

interface AuthApplierOptions {
  readonly auth: AuthStore;
  readonly authorizer: Authorizer;
  readonly store: MvccStore;
  readonly tenants: Pick<TenantStore, "roleDeleted" | "state">;
  readonly membership: Pick<MembershipStore, "members">;
  readonly header: HeaderWriter;
  readonly post: (event: FromApply) => void;
}

/** Returns true if an entry's request field is an auth request. */
export function isAuthRequest(field: number): boolean {
  return field >= RequestField.AuthEnable && field <= RequestField.AuthRoleRevokePermission;
}

export class AuthApplier {
  readonly #options: AuthApplierOptions;
  readonly #header = new Uint8Array(headerBytesMax);

  constructor(options: AuthApplierOptions) {
    this.#options = options;
  }

  /**
   * Applies the request in `field` of the entry at `index`. The authorizer's caller must be set. Returns the error, or
   * null.
   */
  apply(
    index: number,
    field: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    callId: number,
  ): EtcdErrorClass | null {
    if (field === RequestField.Authenticate) return this.#logIn(index, bytes, start, end, callId);
    const rejection = this.#options.authorizer.checkAdmin() ?? this.#change(index, field, bytes, start, end);
    if (rejection === null) this.#postResult(callId, { invalidatedUser: invalidatedUserOf(field, bytes, start, end) });
    return rejection;
  }

  #change(index: number, field: number, bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    const { auth } = this.#options;
    switch (field) {
      case RequestField.AuthEnable:
        return auth.enable();
      case RequestField.AuthDisable:
        return auth.disable();
      case RequestField.AuthUserAdd:
        return this.#addUser(decodeAuthUserAddRequest(bytes, start, end));
      case RequestField.AuthUserDelete:
        return auth.deleteUser(decodeAuthUserDeleteRequest(bytes, start, end).name);
      case RequestField.AuthUserChangePassword:
        return auth.changePassword(withHash(decodeAuthUserChangePasswordRequest(bytes, start, end)));
      case RequestField.AuthUserGrantRole:
        return auth.grantRole(decodeAuthUserGrantRoleRequest(bytes, start, end));
      case RequestField.AuthUserRevokeRole:
        return auth.revokeRole(decodeAuthUserRevokeRoleRequest(bytes, start, end));
      case RequestField.AuthRoleAdd:
        return auth.addRole(decodeAuthRoleAddRequest(bytes, start, end).name);
      case RequestField.AuthRoleDelete:
        return this.#deleteRole(index, decodeAuthRoleDeleteRequest(bytes, start, end).role);
      case RequestField.AuthRoleGrantPermission:
        return auth.grantPermission(decodeAuthRoleGrantPermissionRequest(bytes, start, end));
      case RequestField.AuthRoleRevokePermission:
        return auth.revokePermission(decodeAuthRoleRevokePermissionRequest(bytes, start, end));
      default:
        return null;
    }
  }

  /**
   * Skips hashing for a user without a password. Hashing is expensive, and any client could trigger it while
   * authentication is disabled.
   */
  #addUser(request: AuthUserAddRequest): EtcdErrorClass | null {
    return this.#options.auth.addUser(request.options?.noPassword === true ? request : withHash(request));
  }

  #deleteRole(index: number, role: string): EtcdErrorClass | null {
    const { auth, membership, post, tenants } = this.#options;
    const { members } = membership;
    const rejection = auth.deleteRole(role);
    if (rejection !== null || !tenants.roleDeleted(role, { index, members })) return rejection;
    post({ type: "tenants", tenants: tenants.state, auth: auth.state, callId: noCall });
    return null;
  }

  /** Applies a login. The member that received the request has already verified the password. */
  #logIn(index: number, bytes: Uint8Array, start: number, end: number, callId: number): EtcdErrorClass | null {
    const { auth } = this.#options;
    if (!auth.isEnabled) return ErrAuthNotEnabled;
    const { name, simpleToken } = decodeInternalAuthenticateRequest(bytes, start, end);
    const user = auth.userOf(name);
    if (user === undefined || user.options?.noPassword === true) return ErrAuthFailed;
    // All members, including etcd's, derive the same token from the index applied before this entry.
    this.#postResult(callId, { login: { user: name, token: `${simpleToken}.${index - 1}` } });
    return null;
  }

  #postResult(callId: number, result: { readonly login?: Login; readonly invalidatedUser?: string | undefined }): void {
    const { auth, header, store, post } = this.#options;
    const end = header.write(store.currentRevision, this.#header, 0);
    post({
      type: "auth",
      auth: auth.state,
      callId,
      response: copyOf(this.#header, 0, end),
      login: result.login ?? null,
      invalidatedUser: result.invalidatedUser ?? null,
    });
  }
}

/** Returns the user whose tokens the request invalidates, if any. */
function invalidatedUserOf(field: number, bytes: Uint8Array, start: number, end: number): string | undefined {
  if (field === RequestField.AuthUserDelete) return decodeAuthUserDeleteRequest(bytes, start, end).name;
  if (field === RequestField.AuthUserChangePassword) return decodeAuthUserChangePasswordRequest(bytes, start, end).name;
  return undefined;
}

/** The default of --bcrypt-cost. */
const defaultBcryptCost = 10;

/**
 * Entries from etcd before 3.5 hold the plaintext password. As in etcd, each member hashes it separately, which is the
 * only case in which stores differ. It blocks this thread for 50–100 ms, once per such entry.
 */
function withHash<T extends { readonly password: string; readonly hashedPassword: string }>(request: T): T {
  if (request.password === "" || request.hashedPassword !== "") return request;
  const hash = hashPasswordSync(Buffer.from(request.password), defaultBcryptCost);
  return { ...request, hashedPassword: Buffer.from(hash).toString("base64") };
}
