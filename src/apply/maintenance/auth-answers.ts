/**
 * Answers what is asked of users and roles, from the store that this member has applied. Of a login it tells main what
 * the password must fit.
 */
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
  decodeAuthUserGetRequest,
  encodeAuthRoleGetResponse,
  encodeAuthRoleListResponse,
  encodeAuthStatusResponse,
  encodeAuthUserGetResponse,
  encodeAuthUserListResponse,
} from "../../proto/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { FromApply } from "../messages/control.js";
import type { Judge } from "../requests/judge.js";
import { headerBytesMax, type HeaderWriter } from "../requests/response.js";

export type AuthQuestion = "authenticate" | "authStatus" | "userGet" | "userList" | "roleGet" | "roleList";

interface AuthAnswersOptions {
  readonly auth: AuthStore;
  readonly judge: Judge;
  readonly store: MvccStore;
  readonly header: HeaderWriter;
  readonly replies: ReplyBatchWriter;
  readonly post: (event: FromApply) => void;
}

/** A response's fields behind its header, or why there is none. */
type Answer = Uint8Array | EtcdErrorClass;

export class AuthAnswers {
  readonly #options: AuthAnswersOptions;

  constructor(options: AuthAnswersOptions) {
    this.#options = options;
  }

  /** Answers the call whose request is `bytes[start, end)`; the judge knows its caller, the header its term. */
  answer(question: AuthQuestion, callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { replies } = this.#options;
    const answer =
      question === "authenticate"
        ? this.#logIn(callId, bytes, start, end)
        : this.#answerOf(question, bytes, start, end);
    if (answer instanceof Uint8Array) this.#reply(callId, answer);
    else if (answer !== null) replies.status(callId, answer.code, answer.message);
  }

  #answerOf(question: Exclude<AuthQuestion, "authenticate">, bytes: Uint8Array, start: number, end: number): Answer {
    const { auth, judge } = this.#options;
    switch (question) {
      case "authStatus":
        return judge.token() ?? encodeAuthStatusResponse({ enabled: auth.isEnabled, authRevision: auth.revision });
      case "userList":
        return judge.administration() ?? encodeAuthUserListResponse({ users: auth.userNames });
      case "roleList":
        return judge.administration() ?? encodeAuthRoleListResponse({ roles: auth.roleNames });
      case "userGet": {
        const { name } = decodeAuthUserGetRequest(bytes, start, end);
        const user = auth.userOf(name);
        const refusal = judge.aboutUser(name) ?? (user === undefined ? ErrUserNotFound : null);
        return refusal ?? encodeAuthUserGetResponse({ roles: user!.roles });
      }
      case "roleGet": {
        const { role } = decodeAuthRoleGetRequest(bytes, start, end);
        const perm = auth.permissionsOf(role);
        const refusal = judge.aboutRole(role) ?? (perm === undefined ? ErrRoleNotFound : null);
        return refusal ?? encodeAuthRoleGetResponse({ perm: perm! });
      }
    }
  }

  /** null: main goes on with it. */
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
