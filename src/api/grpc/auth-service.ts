/**
 * The main thread's part of etcdserverpb.Auth. Passwords are hashed and verified by a background job before anything is
 * proposed, so the Raft log contains only hashes. This service also issues tokens, and sends the responses to auth
 * changes, so that the main thread knows of a change before the client does.
 * Thread: main.
 */
import { copyOf, shellWord, type Logger } from "../../platform/base/index.js";
import { isNameTooLong, passwordBytesMax, type Tokens } from "../../state/auth/index.js";
import {
  ErrAuthFailed,
  ErrContextCanceled,
  ErrNameTooLong,
  ErrPasswordTooLong,
  EtcdError,
  ineffectiveGrantError,
  toStatus,
} from "../../proto/errors/index.js";
import { callRecord } from "../../platform/native/index.js";
import {
  decodeAuthRoleAddRequest,
  decodeAuthRoleGrantPermissionRequest,
  decodeAuthUserAddRequest,
  decodeAuthUserChangePasswordRequest,
  encodeAuthenticateRequest,
  encodeAuthenticateResponse,
  encodeAuthRoleRevokePermissionRequest,
  encodeAuthUserAddRequest,
  encodeAuthUserChangePasswordRequest,
  encodeInternalAuthenticateRequest,
  type Permission,
  RequestField,
} from "../../proto/index.js";
import { anonymousCaller, type AuthListener, type EtcdServer, requestTimeoutMs } from "../../server/index.js";
import { methodIndex } from "./methods.js";

type AuthEvent = Parameters<AuthListener["authEvent"]>[0];
type Credentials = Extract<AuthEvent, { type: "credentials" }>;
type Grant = Extract<AuthEvent, { type: "grant" }>;
type Change = Extract<AuthEvent, { type: "auth" }>;

/** Maximum number of canceled logins that are remembered. Forgetting one costs at most a needless hash. */
const canceledMax = 10_000;

/** A login whose proposal is in flight. */
interface Login extends Pick<Credentials, "user" | "password" | "revision"> {
  readonly sinceMs: number;
}

/** A request whose password has yet to be hashed. */
interface PasswordRequest {
  readonly password: string;
  readonly field: number;
  readonly callId: number;
  readonly caller: number;
}

/** Returns the etcdctl command that revokes a range. No argument can hold the zero byte that marks an open range. */
function revokeCommand(role: string, { key, rangeEnd }: Permission): string {
  const isZero = (bytes: Uint8Array): boolean => bytes.length === 1 && bytes[0] === 0;
  const range = isZero(rangeEnd) ? [isZero(key) ? "" : key] : rangeEnd.length === 0 ? [key] : [key, rangeEnd];
  const words = [role, ...range].map(shellWord).join(" ");
  return `etcdctl role revoke-permission ${isZero(rangeEnd) ? "--from-key " : ""}-- ${words}`;
}

/**
 * Returns whether the password matches the hash of an empty one, which NUL bytes also do in bcrypt. Such a login must
 * fail: a user has an empty password only by accident, or to log in with a certificate instead.
 */
const isEmptyPassword = (password: string): boolean => password.slice(0, passwordBytesMax).replaceAll("\0", "") === "";

export class AuthService implements AuthListener {
  readonly #server: EtcdServer;
  readonly #tokens: Tokens;
  readonly #logger: Logger;
  readonly #loginMsMax: number;
  /** Logins in flight, by call ID. */
  readonly #logins = new Map<number, Login>();
  /** Logins whose password is queued or being verified, by call ID. */
  readonly #verifying = new Map<number, AbortController>();
  /** Other logins that were canceled, oldest first. The apply thread may still deliver their credentials. */
  readonly #canceled = new Set<number>();

  constructor(server: EtcdServer, logger: Logger) {
    this.#server = server;
    this.#tokens = server.tokens;
    this.#logger = logger;
    this.#loginMsMax = 2 * requestTimeoutMs(server.config);
    server.core.subscribeToAuth(this);
  }

  /** Called for each Authenticate call, whose ID may have belonged to a canceled one. */
  loginStarted(callId: number): void {
    this.#canceled.delete(callId);
  }

  /** Called when the client of a login has gone. */
  cancel(callId: number): void {
    const verifying = this.#verifying.get(callId);
    if (verifying !== undefined) return verifying.abort();
    this.#canceled.add(callId);
    if (this.#canceled.size > canceledMax) this.#canceled.delete(this.#canceled.values().next().value!);
  }

  userAdd(callId: number, caller: number, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeAuthUserAddRequest(bytes, start, end);
    // The entry would stop every etcd member of a mixed cluster, so it is never proposed.
    if (isNameTooLong(request.name)) return this.#fail(callId, new ErrNameTooLong());
    if (request.options?.noPassword === true) {
      return this.#propose(RequestField.AuthUserAdd, copyOf(bytes, start, end), callId, caller);
    }
    const { password } = request;
    void this.#proposeHashed({ password, field: RequestField.AuthUserAdd, callId, caller }, (hashedPassword) =>
      encodeAuthUserAddRequest({ ...request, password: "", hashedPassword }),
    );
  }

  roleAdd(callId: number, caller: number, bytes: Uint8Array, start: number, end: number): void {
    if (isNameTooLong(decodeAuthRoleAddRequest(bytes, start, end).name)) this.#fail(callId, new ErrNameTooLong());
    else this.#propose(RequestField.AuthRoleAdd, copyOf(bytes, start, end), callId, caller);
  }

  changePassword(callId: number, caller: number, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeAuthUserChangePasswordRequest(bytes, start, end);
    const field = RequestField.AuthUserChangePassword;
    if (request.password === "") return this.#propose(field, copyOf(bytes, start, end), callId, caller);
    const { password } = request;
    void this.#proposeHashed({ password, field, callId, caller }, (hashedPassword) =>
      encodeAuthUserChangePasswordRequest({ ...request, password: "", hashedPassword }),
    );
  }

  authEvent(event: AuthEvent): void {
    if (event.type === "credentials")
      this.#verifyLogin(event).catch((error: unknown) => this.#fail(event.callId, error));
    else if (event.type === "grant") this.#proposeGrant(event);
    else this.#onAuthChanged(event);
  }

  /** Proposes a grant, and any revoke that it needs. They share a batch, so that no write comes between them. */
  #proposeGrant(grant: Grant): void {
    const { cluster, requests } = this.#server.core;
    const caller = grant.caller ?? requests.callers.own;
    const plan = cluster.isMixed === false ? grant.plan : (grant.planNextToEtcd ?? grant.plan);
    const { name, perm } = decodeAuthRoleGrantPermissionRequest(grant.request);
    if (plan === "never") return this.#fail(grant.callId, ineffectiveGrantError(revokeCommand(name, perm!)));
    if (plan === "afterRevoke") {
      const revoke = encodeAuthRoleRevokePermissionRequest({ role: name, ...perm });
      const error = requests.propose(RequestField.AuthRoleRevokePermission, revoke, 0, revoke.length, 0, caller);
      if (error !== null) return this.#fail(grant.callId, error);
    }
    this.#propose(RequestField.AuthRoleGrantPermission, grant.request, grant.callId, caller);
  }

  /** Hashes the password, passes the base64-encoded hash to `encode`, and proposes the resulting request. */
  async #proposeHashed(
    { password, field, callId, caller }: PasswordRequest,
    encode: (hashedPassword: string) => Uint8Array,
  ): Promise<void> {
    try {
      if (Buffer.byteLength(password) > passwordBytesMax) throw new ErrPasswordTooLong();
      const hash = await this.#server.passwords.hash(password);
      this.#propose(field, encode(Buffer.from(hash).toString("base64")), callId, caller);
    } catch (error) {
      this.#fail(callId, error);
    }
  }

  #propose(field: number, message: Uint8Array, callId: number, caller: number): void {
    const { requests } = this.#server.core;
    const error = requests.propose(field, message, 0, message.length, callId, caller);
    if (error === null) requests.flush();
    else this.#fail(callId, error);
  }

  async #verifyLogin({ callId, user, password, hash, revision }: Credentials): Promise<void> {
    if (this.#canceled.delete(callId)) throw new ErrContextCanceled();
    const aborter = new AbortController();
    this.#verifying.set(callId, aborter);
    const verified = this.#server.passwords.verify(password, hash, aborter.signal);
    if (!(await verified.finally(() => this.#verifying.delete(callId))) || isEmptyPassword(password)) {
      this.#logger.info("invalid password", { "user-name": user });
      this.#logger.warn("invalid authentication was requested", { user, error: ErrAuthFailed.message });
      throw new ErrAuthFailed();
    }
    if (aborter.signal.aborted) throw new ErrContextCanceled();
    const sinceMs = this.#server.clock.nowMs();
    this.#logins.set(callId, { user, password, revision, sinceMs });
    // No event arrives if the proposal fails, so expire the entry after a timeout.
    this.#server.clock.after(this.#loginMsMax, () => {
      if (this.#logins.get(callId)?.sinceMs === sinceMs) this.#logins.delete(callId);
    });
    const message = encodeInternalAuthenticateRequest({ name: user, simpleToken: this.#tokens.newPrefix() });
    this.#propose(RequestField.Authenticate, message, callId, anonymousCaller);
  }

  #onAuthChanged({ auth, callId, response, login }: Change): void {
    if (callId === 0) return;
    if (login === null) return this.#server.replies.respond(callId, response);
    const pending = this.#logins.get(callId);
    this.#logins.delete(callId);
    if (pending !== undefined && pending.revision !== auth.revision) return this.#retryLogin(callId, pending);
    try {
      const token = this.#tokens.tokenFor(login.user, login.token, auth.revision);
      this.#server.replies.respond(callId, Buffer.concat([response, encodeAuthenticateResponse({ token })]));
    } catch (error) {
      this.#fail(callId, error);
    }
  }

  /** Restarts a login, because the password may have changed since it was verified. */
  #retryLogin(callId: number, { user: name, password }: Login): void {
    this.#logger.info("revision when password checked became stale; retrying");
    const request = encodeAuthenticateRequest({ name, password });
    const record = callRecord(callId, methodIndex("/etcdserverpb.Auth/Authenticate"), request);
    const { requests } = this.#server.core;
    requests.readLinearizable(record, 0, record.length);
    requests.flush();
  }

  #fail(callId: number, error: unknown): void {
    const { code, message } = toStatus(error);
    this.#server.replies.error(callId, error instanceof EtcdError ? error : new EtcdError(code, message));
    this.#server.replies.flush();
  }
}
