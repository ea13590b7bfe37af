/**
 * Maps authenticated users to small caller numbers. A call carries its number to the apply thread, which authorizes
 * reads by it. A write carries the user name in its entry instead, so that every member authorizes it identically.
 *
 * Thread: main. At most `callersMax` numbers are remembered; a user whose number has become old is assigned a new one.
 */
import { anonymousCaller, type AuthState, callersMax, invalidTokenCaller } from "../../apply/index.js";

export { anonymousCaller, invalidTokenCaller };

/** The user identity recorded in an entry's header. */
export interface Identity {
  /** User name in UTF-8. */
  readonly user: Uint8Array;
  /** Auth revision at which the caller authenticated, as in `TokenOwner`: 0 means the current one. */
  readonly authRevision: number;
}

/**
 * Tells the apply thread which user a new caller number (a short ID for an authenticated user) stands for, before any
 * call carries that number.
 */
export interface CallerTable {
  caller(number: number, user: Uint8Array, revision: number): void;
}

const anonymousIdentity: Identity = { user: new Uint8Array(0), authRevision: 0 };
const encoder = new TextEncoder();
const rootName = "root";

export class Callers {
  readonly #apply: CallerTable;
  /**
   * Caller numbers (short IDs for authenticated users) by user name, for auth revision 0, which means the current
   * revision. `#numbersByRevision` has those for other auth revisions, keyed by revision and name.
   */
  readonly #numbers = new Map<string, number>();
  readonly #numbersByRevision = new Map<string, number>();
  readonly #identities = new Map<number, Identity>();
  #newest = invalidTokenCaller;
  #state: AuthState;

  constructor(apply: CallerTable, state: AuthState) {
    this.#apply = apply;
    this.#state = state;
  }

  /** Whether authentication is enabled. If not, every caller is `anonymousCaller`. */
  get isAuthOn(): boolean {
    return this.#state.isEnabled;
  }
  /** The auth store's revision, as applied on this member. */
  get authRevision(): number {
    return this.#state.revision;
  }
  set state(state: AuthState) {
    this.#state = state;
  }

  /**
   * The caller number (short user ID) for the member's own requests: root if authentication is enabled, otherwise
   * anonymous.
   */
  get own(): number {
    return this.isAuthOn ? this.ofUser(rootName) : anonymousCaller;
  }

  /**
   * Returns the caller number (short user ID) for user `name`, whose auth token was issued at `authRevision`. Revision
   * 0 means the current one.
   */
  ofUser(name: string, authRevision = 0): number {
    const numbers = authRevision === 0 ? this.#numbers : this.#numbersByRevision;
    const key = authRevision === 0 ? name : `${authRevision}:${name}`;
    const known = numbers.get(key);
    if (known !== undefined && this.isFresh(known)) return known;
    const number = ++this.#newest;
    const identity = { user: encoder.encode(name), authRevision };
    // Reinsert the key so that the map stays ordered from oldest to newest.
    numbers.delete(key);
    numbers.set(key, number);
    this.#identities.set(number, identity);
    this.#apply.caller(number, identity.user, authRevision);
    this.#evict(number - callersMax);
    return number;
  }

  /**
   * Returns whether a caller number (short user ID) was assigned recently enough to be used for new calls. An old one
   * could be evicted from the table before they complete.
   */
  isFresh(number: number): boolean {
    return number > this.#newest - callersMax / 2;
  }

  identityOf(caller: number): Identity {
    return caller === anonymousCaller ? anonymousIdentity : (this.#identities.get(caller) ?? anonymousIdentity);
  }

  #evict(number: number): void {
    if (!this.#identities.delete(number)) return;
    for (const numbers of [this.#numbers, this.#numbersByRevision]) {
      const [oldest] = numbers;
      if (oldest?.[1] === number) numbers.delete(oldest[0]);
    }
  }
}
