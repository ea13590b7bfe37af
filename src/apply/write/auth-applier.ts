/**
 * Applies entries about users, roles and logins. Each change is posted to the main thread, which then sends the
 * response, so that the client's next call already sees the change on this member.
 *
 * Read-only auth requests have no effect. No server of this version proposes them.
 */
import { copyOf } from "../../platform/base/index.js";
import { type AuthStore, bytesOfName, NameReader } from "../../state/auth/index.js";
import { type EtcdErrorClass, ErrAuthFailed, ErrAuthNotEnabled } from "../../proto/errors/index.js";
import {
  mergeAuthRoleAddRequest,
  mergeAuthRoleDeleteRequest,
  mergeAuthRoleGrantPermissionRequest,
  mergeAuthRoleRevokePermissionRequest,
  mergeAuthUserAddRequest,
  mergeAuthUserChangePasswordRequest,
  mergeAuthUserDeleteRequest,
  mergeAuthUserGrantRoleRequest,
  mergeAuthUserRevokeRoleRequest,
  mergeInternalAuthenticateRequest,
  newAuthRoleAddRequest,
  newAuthRoleDeleteRequest,
  newAuthRoleGrantPermissionRequest,
  newAuthRoleRevokePermissionRequest,
  newAuthUserAddRequest,
  newAuthUserChangePasswordRequest,
  newAuthUserDeleteRequest,
  newAuthUserGrantRoleRequest,
  newAuthUserRevokeRoleRequest,
  newInternalAuthenticateRequest,
  RequestField,
  type AuthUserAddRequest,
  type WireReader,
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

/** Decodes the current entry's request into `request`, and returns it. */
type ReadRequest = <T>(request: T, merge: (into: T, reader: WireReader, end: number) => void) => T;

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
    const read: ReadRequest = (request, merge) => {
      merge(request, new NameReader(bytes, start), end);
      return request;
    };
    if (field === RequestField.Authenticate) return this.#logIn(index, read, callId);
    const { auth, authorizer, post } = this.#options;
    // A concurrent change can take away the effect of a grant after its check. Its call then waits for a second attempt.
    const mustRepeat =
      callId !== noCall &&
      field === RequestField.AuthRoleGrantPermission &&
      auth.mayKeepAccess(read(newAuthRoleGrantPermissionRequest(), mergeAuthRoleGrantPermissionRequest));
    const rejection = authorizer.checkAdmin() ?? this.#change(index, field, read);
    if (rejection !== null) return rejection;
    this.#postResult(mustRepeat ? noCall : callId, { invalidatedUser: invalidatedUserOf(field, read) });
    if (mustRepeat)
      post({ type: "grant", callId, caller: null, request: copyOf(bytes, start, end), plan: "afterRevoke" });
    return null;
  }

  #change(index: number, field: number, read: ReadRequest): EtcdErrorClass | null {
    const { auth } = this.#options;
    switch (field) {
      case RequestField.AuthEnable:
        return auth.enable();
      case RequestField.AuthDisable:
        return auth.disable();
      case RequestField.AuthUserAdd:
        return this.#addUser(read(newAuthUserAddRequest(), mergeAuthUserAddRequest));
      case RequestField.AuthUserDelete:
        return auth.deleteUser(read(newAuthUserDeleteRequest(), mergeAuthUserDeleteRequest).name);
      case RequestField.AuthUserChangePassword:
        return auth.changePassword(
          withHash(read(newAuthUserChangePasswordRequest(), mergeAuthUserChangePasswordRequest)),
        );
      case RequestField.AuthUserGrantRole:
        return auth.grantRole(read(newAuthUserGrantRoleRequest(), mergeAuthUserGrantRoleRequest));
      case RequestField.AuthUserRevokeRole:
        return auth.revokeRole(read(newAuthUserRevokeRoleRequest(), mergeAuthUserRevokeRoleRequest));
      case RequestField.AuthRoleAdd:
        return auth.addRole(read(newAuthRoleAddRequest(), mergeAuthRoleAddRequest).name);
      case RequestField.AuthRoleDelete:
        return this.#deleteRole(index, read(newAuthRoleDeleteRequest(), mergeAuthRoleDeleteRequest).role);
      case RequestField.AuthRoleGrantPermission:
        return auth.grantPermission(read(newAuthRoleGrantPermissionRequest(), mergeAuthRoleGrantPermissionRequest));
      case RequestField.AuthRoleRevokePermission:
        return auth.revokePermission(read(newAuthRoleRevokePermissionRequest(), mergeAuthRoleRevokePermissionRequest));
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
  #logIn(index: number, read: ReadRequest, callId: number): EtcdErrorClass | null {
    const { auth } = this.#options;
    if (!auth.isEnabled) return ErrAuthNotEnabled;
    const { name, simpleToken } = read(newInternalAuthenticateRequest(), mergeInternalAuthenticateRequest);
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
function invalidatedUserOf(field: number, read: ReadRequest): string | undefined {
  if (field === RequestField.AuthUserDelete) return read(newAuthUserDeleteRequest(), mergeAuthUserDeleteRequest).name;
  if (field === RequestField.AuthUserChangePassword)
    return read(newAuthUserChangePasswordRequest(), mergeAuthUserChangePasswordRequest).name;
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
  const hash = hashPasswordSync(bytesOfName(request.password), defaultBcryptCost);
  return { ...request, hashedPassword: Buffer.from(hash).toString("base64") };
}
