/**
 * Responds to queries about users and roles from this member's applied auth store. For a login, it posts the password
 * hash to the main thread, which verifies the password.
 */
import type { AuthQuery } from "../messages/control.js";
import { copyOf } from "../../platform/base/index.js";
import type { AuthStore } from "../../state/auth/index.js";
import {
  type EtcdErrorClass,
  ErrAuthFailed,
  ErrAuthNotEnabled,
  ErrPasswordForNoPasswordUser,
  ErrRoleNotFound,
  ErrUserNotFound,
} from "../../proto/errors/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import {
  decodeAuthenticateRequest,
  decodeAuthRoleGetRequest,
  decodeAuthRoleGrantPermissionRequest,
  decodeAuthUserGetRequest,
  encodeAuthRoleGetResponse,
  encodeAuthRoleListResponse,
  encodeAuthStatusResponse,
  encodeAuthUserGetResponse,
  encodeAuthUserListResponse,
} from "../../proto/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { FromApply } from "../messages/control.js";
import type { Authorizer } from "../requests/authorizer.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";

interface AuthResponderOptions {
  readonly auth: AuthStore;
  readonly authorizer: Authorizer;
  readonly store: MvccStore;
  readonly header: HeaderWriter;
  readonly replies: ReplyBatchWriter;
  readonly post: (event: FromApply) => void;
}

/** The encoded response fields that follow the header, or an error. */
type QueryResult = Uint8Array | EtcdErrorClass;

export class AuthResponder {
  readonly #options: AuthResponderOptions;

  constructor(options: AuthResponderOptions) {
    this.#options = options;
  }

  /**
   * Responds to the request in `bytes[start, end)`. The caller must already be set in the authorizer, and the Raft term
   * in the response header writer.
   */
  respond(query: AuthQuery, callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { replies } = this.#options;
    const result =
      query === "authenticate" ? this.#logIn(callId, bytes, start, end) : this.#resultOf(query, bytes, start, end);
    if (result instanceof Uint8Array) this.#reply(callId, result);
    else if (result !== null) replies.status(callId, result.code, result.message);
  }

  /** Tells the main thread how to propose the grant in `bytes[start, end)`. It is authorized when it is applied. */
  planGrant(callId: number, caller: number, bytes: Uint8Array, start: number, end: number): void {
    const { auth, authorizer, post } = this.#options;
    const request = copyOf(bytes, start, end);
    const grant = decodeAuthRoleGrantPermissionRequest(request);
    // A rejection must not tell another user what the role contains.
    if (authorizer.checkAdmin() !== null) return post({ type: "grant", callId, caller, request, plan: "alone" });
    const [plan, planNextToEtcd] = [auth.planOf(grant), auth.planNextToEtcd(grant)];
    post({ type: "grant", callId, caller, request, plan, planNextToEtcd });
  }

  #resultOf(query: Exclude<AuthQuery, "authenticate">, bytes: Uint8Array, start: number, end: number): QueryResult {
    const { auth, authorizer } = this.#options;
    switch (query) {
      case "authStatus":
        return (
          authorizer.checkToken() ?? encodeAuthStatusResponse({ enabled: auth.isEnabled, authRevision: auth.revision })
        );
      case "userList":
        return authorizer.checkAdmin() ?? encodeAuthUserListResponse({ users: auth.userNames });
      case "roleList":
        return authorizer.checkAdmin() ?? encodeAuthRoleListResponse({ roles: auth.roleNames });
      case "userGet": {
        const { name } = decodeAuthUserGetRequest(bytes, start, end);
        const user = auth.userOf(name);
        const rejection = authorizer.checkUserAccess(name) ?? (user === undefined ? ErrUserNotFound : null);
        return rejection ?? encodeAuthUserGetResponse({ roles: user!.roles });
      }
      case "roleGet": {
        const { role } = decodeAuthRoleGetRequest(bytes, start, end);
        const perm = auth.permissionsOf(role);
        const rejection = authorizer.checkRoleAccess(role) ?? (perm === undefined ? ErrRoleNotFound : null);
        return rejection ?? encodeAuthRoleGetResponse({ perm: perm! });
      }
    }
  }

  /** Returns an error, or null if the login was passed to the main thread, which then responds. */
  #logIn(callId: number, bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    const { auth, post } = this.#options;
    if (!auth.isEnabled) return ErrAuthNotEnabled;
    const { name, password } = decodeAuthenticateRequest(bytes, start, end);
    const user = auth.userOf(name);
    if (user === undefined) return ErrAuthFailed;
    if (user.options?.noPassword === true) return ErrPasswordForNoPasswordUser;
    post({ type: "credentials", callId, user: name, password, hash: user.password, revision: auth.revision });
    return null;
  }

  #reply(callId: number, fields: Uint8Array): void {
    const { replies, header, store } = this.#options;
    let at = replies.begin(callId, ReplyKind.MessageAndEnd, headerBytesMax + fields.length);
    at = header.write(store.currentRevision, replies.bytes, at);
    replies.bytes.set(fields, at);
    replies.finish(at + fields.length);
  }
}
