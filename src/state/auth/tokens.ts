/** What proves who a caller is, of either kind (--auth-token). Thread: main. */

/** Whom a token stands for. */
export interface TokenOwner {
  readonly user: string;
  /** Of the auth store when the token was made; 0: it is worth as much as one that is made now. */
  readonly revision: number;
}

export interface Tokens {
  /** null: the token is worth nothing, as far as this member knows. */
  find(token: string): TokenOwner | null;
  /** Whether the token by which `find` gave this very owner is still good; it is used now. */
  isValid(owner: TokenOwner): boolean;
  /** The entry that this member must have applied before it can know the token; null: it knows by the token alone. */
  indexOf(token: string): number | null;
  /** Goes into the log with a login, so that all members can form the same token of the simple kind. */
  newPrefix(): string;
  /** A user has logged in, at any member; `simple` is that token. */
  loggedIn(user: string, simple: string): void;
  /** The token that the user gets for it, at the member that was asked. Throws EtcdError. */
  tokenFor(user: string, simple: string, authRevision: number): string;
  /** The user's password has changed, or it is gone. */
  invalidateUser(user: string): void;
  /** Auth is off. */
  clear(): void;
  /** To be called now and then. */
  tick(): void;
}
