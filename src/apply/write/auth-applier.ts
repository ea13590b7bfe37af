/**
 * Applies what the log says of users, roles and logins. Main hears of each change before whoever has asked for it: it
 * sends the answer, so that a client's next call finds this member knowing of it.
 * Requests that only read, which no server of this version proposes, have no effect.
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
import { hashPassword } from "../../platform/native/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { TenantStore } from "./tenant-store.js";
import type { FromApply, Login } from "../messages/control.js";
import type { Authorizer } from "../requests/authorizer.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";

interface AuthApplierOptions {
  readonly auth: AuthStore;
  readonly authorizer: Authorizer;
  readonly store: MvccStore;
  readonly tenants: Pick<TenantStore, "roleDeleted" | "state">;
  readonly membership: Pick<MembershipStore, "members">;
  readonly header: HeaderWriter;
  readonly post: (event: FromApply) => void;
}

/** Whether an entry's request is one of auth's. */
export function isAuthRequest(field: number): boolean {
  return field >= RequestField.AuthEnable && field <= RequestField.AuthRoleRevokePermission;
}

export class AuthApplier {
  readonly #options: AuthApplierOptions;
  readonly #header = new Uint8Array(headerBytesMax);

  constructor(options: AuthApplierOptions) {
    this.#options = options;
  }

  /** Applies the request of `field`, of the entry at `index`, whose caller the judge knows; why it is refused, or null. */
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

  /** A user without a password needs no hash, which anybody could ask for while there are no users. */
  #addUser(request: AuthUserAddRequest): EtcdErrorClass | null {
    return this.#options.auth.addUser(request.options?.noPassword === true ? request : withHash(request));
  }

  #deleteRole(index: number, role: string): EtcdErrorClass | null {
    const { auth, membership, post, tenants } = this.#options;
    const { members } = membership;
    const rejection = auth.deleteRole(role);
    if (rejection !== null || !tenants.roleDeleted(role, { index, members })) return rejection;
    post({ type: "tenants", tenants: tenants.state, auth: auth.state, callId: 0 });
    return null;
  }

  /** The password has been checked by the member that was asked. */
  #logIn(index: number, bytes: Uint8Array, start: number, end: number, callId: number): EtcdErrorClass | null {
    const { auth } = this.#options;
    if (!auth.isEnabled) return ErrAuthNotEnabled;
    const { name, simpleToken } = decodeInternalAuthenticateRequest(bytes, start, end);
    const user = auth.userOf(name);
    if (user === undefined || user.options?.noPassword === true) return ErrAuthFailed;
    // All members, etcd's too, form the same token: with the index that was applied before this entry.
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

/** The user whose tokens are worth nothing after the request; undefined: nobody's. */
function invalidatedUserOf(field: number, bytes: Uint8Array, start: number, end: number): string | undefined {
  if (field === RequestField.AuthUserDelete) return decodeAuthUserDeleteRequest(bytes, start, end).name;
  if (field === RequestField.AuthUserChangePassword) return decodeAuthUserChangePasswordRequest(bytes, start, end).name;
  return undefined;
}

/** What --bcrypt-cost is unless it is set. */
const defaultBcryptCost = 10;

/**
 * Entries of an etcd before 3.5 hold the password itself, and each member makes a hash of its own, as etcd's do: the one
 * case in which stores differ. It takes this thread 50 to 100 ms, once in the life of such a log.
 */
function withHash<T extends { readonly password: string; readonly hashedPassword: string }>(request: T): T {
  if (request.password === "" || request.hashedPassword !== "") return request;
  const hash = hashPassword(Buffer.from(request.password), defaultBcryptCost);
  return { ...request, hashedPassword: Buffer.from(hash).toString("base64") };
}
