/**
 * Who makes a call: a small number that travels with it, in the record from main to apply, which judges reads by it, and
 * as a name in the entry of a write, which every member judges alike.
 * Thread: main. Bound: `callersMax` are known at a time; one that was not used for long gets another number.
 */
import { anonymousCaller, type AuthState, callersMax, invalidTokenCaller } from "../../apply/index.js";

export { anonymousCaller, invalidTokenCaller };

/** Whom an entry names. */
export interface Identity {
  /** Name in UTF-8. */
  readonly user: Uint8Array;
  /** Of the permissions that were in force when the caller proved to be this user; 0: those of now. */
  readonly authRevision: number;
}

/** Takes the word of a new number to apply, before any call that carries it. */
export interface CallerTable {
  caller(number: number, user: Uint8Array, revision: number): void;
}

const anonymousIdentity: Identity = { user: new Uint8Array(0), authRevision: 0 };
const encoder = new TextEncoder();
const rootName = "root";

export class Callers {
  readonly #apply: CallerTable;
  /** By name, of those known by the permissions of now; others by revision and name. */
  readonly #numbers = new Map<string, number>();
  readonly #numbersByRevision = new Map<string, number>();
  readonly #identities = new Map<number, Identity>();
  #newest = invalidTokenCaller;
  #state: AuthState;

  constructor(apply: CallerTable, state: AuthState) {
    this.#apply = apply;
    this.#state = state;
  }

  /** False: auth is off, and every caller is `anonymous`. */
  get isAuthOn(): boolean {
    return this.#state.isEnabled;
  }
  /** Of the auth store, as this member has applied it. */
  get authRevision(): number {
    return this.#state.revision;
  }
  set state(state: AuthState) {
    this.#state = state;
  }

  /** Of the member itself. */
  get own(): number {
    return this.isAuthOn ? this.ofUser(rootName) : anonymousCaller;
  }

  /** The number of the user `name`, known by a token of that auth revision; 0: by the permissions of now. */
  ofUser(name: string, authRevision = 0): number {
    const numbers = authRevision === 0 ? this.#numbers : this.#numbersByRevision;
    const key = authRevision === 0 ? name : `${authRevision}:${name}`;
    const known = numbers.get(key);
    if (known !== undefined && this.isFresh(known)) return known;
    const number = ++this.#newest;
    const identity = { user: encoder.encode(name), authRevision };
    // The oldest come first.
    numbers.delete(key);
    numbers.set(key, number);
    this.#identities.set(number, identity);
    this.#apply.caller(number, identity.user, authRevision);
    this.#evict(number - callersMax);
    return number;
  }

  /** Whether a caller's number may be given to further calls: an old one may be forgotten before they are done. */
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
