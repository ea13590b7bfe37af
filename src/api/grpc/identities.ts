/**
 * Who makes a call: the user behind its token, or without one the user that the client's certificate names. Asked only
 * while auth is on. As in etcd a stream's token is looked at with each of its requests.
 * Thread: main.
 */
import type { TokenOwner, Tokens } from "../../state/auth/index.js";
import { CallFlag, CallKind, MetadataTag, type CallBatchReader } from "../../platform/native/index.js";
import { anonymousCaller, type Callers, invalidTokenCaller } from "../../server/index.js";
import type { Connections } from "./connections.js";

/** What a stream has brought when it began. */
interface Credentials {
  /** Undefined: it has none. */
  readonly token: string | undefined;
  /** Of the certificate; "": none. */
  readonly user: string;
}

/** A token whose owner was looked up, by its number. */
interface CachedToken {
  readonly number: number;
  readonly owner: TokenOwner;
  readonly caller: number;
}

/** Tokens that need not be read again; a power of two. */
const tokenCacheSize = 1024;

/** Hears whose a token is. */
export type NoteUser = (token: Uint8Array, user: string) => void;

interface IdentitiesOptions {
  readonly callers: Callers;
  readonly tokens: Tokens;
  readonly connections: Connections;
  /** Called before the first call with a token goes on. */
  readonly noteUser?: NoteUser | null;
}

export class Identities {
  readonly #options: IdentitiesOptions;
  /** By call ID, of streams that have any. */
  readonly #streams = new Map<number, Credentials>();
  /** By the last bits of the token's number. */
  readonly #tokenCache: (CachedToken | undefined)[] = Array.from({ length: tokenCacheSize }, () => undefined);

  constructor(options: IdentitiesOptions) {
    this.#options = options;
  }

  /** A stream begins, whether or not auth is on: its client may go on with it after that has changed. */
  opened(record: CallBatchReader): void {
    const credentials = this.#credentialsOf(record);
    if (credentials.token !== undefined || credentials.user !== "") this.#streams.set(record.callId, credentials);
  }

  /** A stream has ended. */
  closed(callId: number): void {
    this.#streams.delete(callId);
  }

  /**
   * The number of whoever makes the call, or sends the stream's message, that the reader stands at; a token that is
   * worth nothing gives `impostor`.
   */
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
    const caller = callers.ofUser(owner.user, owner.revision);
    if (number !== 0) this.#tokenCache[slot] = { number, owner, caller };
    return caller;
  }

  /** As its client has sent it. */
  tokenOf(record: CallBatchReader): string | undefined {
    return this.#lookUpCredentials(record).token;
  }

  /** The entry that must be applied before the token of an `impostor` is found to be one; null: it is one. */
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
