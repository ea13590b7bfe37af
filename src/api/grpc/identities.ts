/**
 * Identifies the caller of a call: the user of its token or, without a token, the user named by the client certificate.
 * Callers are resolved only while authentication is enabled. As in etcd, a stream's token is validated again for each
 * of its requests.
 * Thread: main.
 */
import type { TokenOwner, Tokens } from "../../state/auth/index.js";
import { CallFlag, CallKind, MetadataTag, type CallBatchReader } from "../../platform/native/index.js";
import { anonymousCaller, type Callers, invalidTokenCaller } from "../../server/index.js";
import type { Connections } from "./connections.js";

/** The credentials that a call or stream presented when it started. */
interface Credentials {
  /** Undefined if there is no token. */
  readonly token: string | undefined;
  /** The user named by the client certificate, or "" if there is none. */
  readonly user: string;
}

/** A cached token lookup. `number` is the number that the edge assigned to the token. */
interface CachedToken {
  readonly number: number;
  readonly owner: TokenOwner;
  readonly caller: number;
}

/** Number of slots in the token cache. Must be a power of two. */
const tokenCacheSize = 1024;
/** Number of recently resolved tokens whose users are remembered for load accounting. */
const tokenUsersMax = 4 * tokenCacheSize;

/** Callback that receives a token and the user that it belongs to. */
export type NoteUser = (token: Uint8Array, user: string) => void;

interface IdentitiesOptions {
  readonly callers: Callers;
  readonly tokens: Tokens;
  readonly connections: Connections;
  /** Called when a token is resolved, before its call is dispatched. */
  readonly noteUser?: NoteUser | null;
}

export class Identities {
  readonly #options: IdentitiesOptions;
  /** Credentials of the streams that have any, by call ID. */
  readonly #streams = new Map<number, Credentials>();
  /** Token cache, indexed by the low bits of the token's number. */
  readonly #tokenCache: (CachedToken | undefined)[] = Array.from({ length: tokenCacheSize }, () => undefined);
  readonly #tokenUsers = new Map<string, string>();

  constructor(options: IdentitiesOptions) {
    this.#options = options;
  }

  /**
   * Saves a new stream's credentials. This is needed even while authentication is disabled, because it may be enabled
   * while the stream is open.
   */
  opened(record: CallBatchReader): void {
    const credentials = this.#credentialsOf(record);
    if (credentials.token !== undefined || credentials.user !== "") this.#streams.set(record.callId, credentials);
  }

  /** Forgets the credentials of a stream that has ended. */
  closed(callId: number): void {
    this.#streams.delete(callId);
  }

  /** Returns the caller number for the current call or stream message. An invalid token yields `invalidTokenCaller`. */
  callerOf(record: CallBatchReader): number {
    const { callers, tokens, noteUser } = this.#options;
    if ((record.flags & CallFlag.Root) !== 0) return callers.own;
    const number = record.kind === CallKind.Call ? record.tokenNumber : 0;
    const slot = number & (tokenCacheSize - 1);
    const cached = this.#tokenCache[slot];
    const isKnown = number !== 0 && cached?.number === number;
    if (isKnown && callers.isFresh(cached.caller) && tokens.isValid(cached.owner)) return cached.caller;
    const { token, user } = this.#lookUpCredentials(record);
    if (token === undefined) return user === "" ? anonymousCaller : callers.ofUser(user);
    const owner = tokens.find(token);
    if (owner === null) return invalidTokenCaller;
    noteUser?.(Buffer.from(token), owner.user);
    if (record.kind === CallKind.Call) this.#rememberUser(token, owner.user);
    const caller = callers.ofUser(owner.user, owner.revision);
    if (number !== 0) this.#tokenCache[slot] = { number, owner, caller };
    return caller;
  }

  /** Returns the user of a record that describes its client, or "". Unlike `callerOf`, this does not extend a token's life. */
  knownUserOf(record: CallBatchReader): string {
    if (!this.#options.callers.isAuthOn) return "";
    const token = record.metadata(MetadataTag.Token);
    if (token !== undefined) return this.#tokenUsers.get(Buffer.from(token).toString()) ?? "";
    return Buffer.from(record.metadata(MetadataTag.CommonName) ?? []).toString();
  }

  #rememberUser(token: string, user: string): void {
    this.#tokenUsers.set(token, user);
    if (this.#tokenUsers.size > tokenUsersMax) this.#tokenUsers.delete(this.#tokenUsers.keys().next().value!);
  }

  /** Returns the call's token as the client sent it. */
  tokenOf(record: CallBatchReader): string | undefined {
    return this.#lookUpCredentials(record).token;
  }

  /**
   * For an unknown token, returns the index of the entry that must be applied before the token can be declared invalid.
   * Returns null if it is certainly invalid.
   */
  awaitedIndexOf(record: CallBatchReader): number | null {
    const { token } = this.#lookUpCredentials(record);
    return token === undefined ? null : this.#options.tokens.indexOf(token);
  }

  #lookUpCredentials(record: CallBatchReader): Credentials {
    if (record.kind === CallKind.Call) return this.#credentialsOf(record);
    return this.#streams.get(record.callId) ?? { token: undefined, user: "" };
  }

  #credentialsOf(record: CallBatchReader): Credentials {
    const token = record.metadata(MetadataTag.Token);
    return {
      token: token && Buffer.from(token.buffer, token.byteOffset, token.length).toString(),
      user: token === undefined ? this.#options.connections.userOf(record) : "",
    };
  }
}
