/** The interface shared by the simple and JWT token providers (--auth-token). Thread: main. */

/** Stands for a token that claims revision 0. As in etcd, its user may administer the cluster, but may access no key. */
export const zeroRevision = -1;

/** The user that a token authenticates. */
export interface TokenOwner {
  readonly user: string;
  /**
   * Auth revision at which the token was issued, as a safe integer. It is 0 if the token always counts as issued at the
   * current revision, and `zeroRevision` if the token claims revision 0.
   */
  readonly revision: number;
}

export interface Tokens {
  /** Returns the token's owner, or null if the token is invalid or unknown to this member. */
  find(token: string): TokenOwner | null;
  /**
   * Returns whether the token for which `find` returned this `owner` object is still valid. Counts as a use of the
   * token.
   */
  isValid(owner: TokenOwner): boolean;
  /**
   * Returns the index that this member must have applied before it can know the token, or null if the token is
   * self-contained.
   */
  indexOf(token: string): number | null;
  /** Returns a random prefix for a login's Raft entry, from which all members derive the same simple token. */
  newPrefix(): string;
  /** Called when a user has logged in on any member. `simple` is the resulting simple token. */
  loggedIn(user: string, simple: string): void;
  /** Returns the token to send to the client, on the member that received the login. Throws EtcdError. */
  tokenFor(user: string, simple: string, authRevision: number): string;
  /** Invalidates a user's tokens after a password change or the user's deletion. */
  invalidateUser(user: string): void;
  /** Invalidates all tokens when authentication is disabled. */
  clear(): void;
  /** Expires unused tokens. Must be called periodically. */
  tick(): void;
}
