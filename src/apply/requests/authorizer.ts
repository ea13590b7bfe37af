/**
 * Checks the permissions of entries, reads, watches and administrative calls (for renewals, see `LeaseAccess`). Set the
 * identity with `setCallerFromEntry()` or `setCaller()`, then call a check. Each check returns an error, or null if
 * allowed. As in etcd, a request is authorized for every key that it names, whichever branch a transaction takes.
 *
 * Thread: apply. Authorization of an entry is the same on all members, because it depends only on the entry's header,
 * the auth store and the leases.
 */
import { compareBytes, copyOf, hashOfBytes } from "../../platform/base/index.js";
import {
  Access,
  type AuthStore,
  type KeyRange,
  nameFromBytes,
  type Rights,
  zeroRevision,
} from "../../state/auth/index.js";
import {
  type EtcdErrorClass,
  ErrAuthOldRevision,
  ErrInvalidAuthToken,
  ErrPermissionDenied,
  ErrUserEmpty,
  ErrUserNotFound,
} from "../../proto/errors/index.js";
import type { LeaseTable } from "../../state/lease/index.js";
import {
  CompareFields,
  CursorStack,
  DeleteRangeFields,
  FieldCursor,
  mergeVariants,
  OpKind,
  OpReader,
  ProtoError,
  PutFields,
  RangeFields,
  RequestHeaderTag,
  TxnTag,
} from "../../proto/index.js";

/**
 * The main thread identifies each authenticated user to this thread by a caller number. Two numbers are reserved: for a
 * client without credentials, and for a client with an invalid auth token.
 */
export const anonymousCaller = 0;
export const invalidTokenCaller = 1;
/**
 * Number of caller numbers (handles for authenticated users) that this thread remembers. The main thread assigns a new
 * number to a caller with an older one before using that caller again.
 */
export const callersMax = 1 << 16;

/** Location of a key or key range within a request's bytes. */
interface KeySpan {
  readonly bytes: Uint8Array;
  readonly keyStart: number;
  readonly keyEnd: number;
  readonly endStart: number;
  readonly endEnd: number;
}

/** Number of slots in the cache of parsed entry headers. Must be a power of two. */
const headerCacheSize = 1024;

interface Identity {
  readonly user: string;
  /** Auth revision at which the user was authenticated. Infinity means always current, and 0 means no credentials. */
  readonly revision: number;
}

const anonymousIdentity: Identity = { user: "", revision: 0 };
/** Identity of any caller that presents an invalid token. */
const invalidTokenIdentity: Identity = { user: "", revision: 0 };

/** Returns the identity of an authenticated user. `revision` is as in `TokenOwner`. */
export function identityOfUser(user: string, revision: number): Identity {
  return { user, revision: revision === zeroRevision ? 0 : revision || Infinity };
}

/** Returns the error that every key access by a caller gets, or null if its permissions on each key decide. */
export function checkIdentity(
  identity: Identity,
  rights: Rights | undefined,
  authRevision: number,
): EtcdErrorClass | null {
  const { user, revision } = identity;
  if (identity === invalidTokenIdentity) return ErrInvalidAuthToken;
  if (revision === 0) return user === "" && rights !== undefined ? null : ErrUserEmpty;
  if (revision < authRevision) return ErrAuthOldRevision;
  return rights === undefined ? ErrPermissionDenied : null;
}

/** A Raft entry's cached RequestHeader, without its request ID, and the identity parsed from it. */
interface CachedHeader {
  readonly bytes: Uint8Array;
  readonly identity: Identity;
}

export class Authorizer {
  readonly #auth: AuthStore;
  readonly #leases: Pick<LeaseTable, "has" | "keyCountOf" | "everyKey">;
  readonly #callers = new Map<number, Identity>();
  /** Cache of the parsed RequestHeaders of Raft entries, indexed by the hash of their bytes. */
  readonly #headers: (CachedHeader | undefined)[] = Array.from({ length: headerCacheSize }, () => undefined);
  readonly #header = new FieldCursor();
  readonly #cursors = new CursorStack();
  readonly #op = new OpReader();
  readonly #put = new PutFields();
  readonly #delete = new DeleteRangeFields();
  readonly #range = new RangeFields();
  readonly #compare = new CompareFields();
  /**
   * True if a transaction operation (RequestOp) sets its `request` oneof more than once. The request then has to be
   * re-encoded, merged as Go's parser would merge it, before it is checked.
   */
  #needsMerge = false;
  /** True while `checkTxnToPropose` runs. */
  #isProposing = false;
  // The current caller and its permissions.
  #identity = anonymousIdentity;
  #rights: Rights | undefined;
  /** The result of `checkIdentity`. */
  #rejection: EtcdErrorClass | null = null;

  constructor(auth: AuthStore, leases: Pick<LeaseTable, "has" | "keyCountOf" | "everyKey">) {
    this.#auth = auth;
    this.#leases = leases;
  }

  /** Whether authentication is enabled. If not, no check is needed. */
  get isEnabled(): boolean {
    return this.#auth.isEnabled;
  }

  /**
   * Registers an authenticated user under the caller number by which the main thread will refer to it. Numbers must
   * increase.
   */
  addCaller(number: number, user: string, revision: number): void {
    this.#callers.set(number, identityOfUser(user, revision));
    this.#callers.delete(number - callersMax);
  }

  /** Sets the current caller from an entry's RequestHeader in `bytes[start, end)`. */
  setCallerFromEntry(bytes: Uint8Array, start: number, end: number): void {
    const cursor = this.#header;
    cursor.reset(bytes, start, end);
    // The request ID comes first. The rest of the header is identical for all entries of one user.
    const from = cursor.next() && cursor.tag === RequestHeaderTag.Id ? cursor.position : start;
    const slot = hashOfBytes(bytes, from, end) & (headerCacheSize - 1);
    let known = this.#headers[slot];
    if (known === undefined || compareBytes(known.bytes, bytes, from, end) !== 0) {
      known = { bytes: copyOf(bytes, from, end), identity: this.#identityFromHeader(bytes, from, end) };
      this.#headers[slot] = known;
    }
    this.#setIdentity(known.identity);
  }

  #identityFromHeader(bytes: Uint8Array, start: number, end: number): Identity {
    const cursor = this.#header;
    let [userStart, userEnd, revision] = [start, start, 0];
    cursor.reset(bytes, start, end);
    try {
      while (cursor.next()) {
        if (cursor.tag === RequestHeaderTag.Username) [userStart, userEnd] = [cursor.start, cursor.end];
        // The field is unsigned.
        else if (cursor.tag === RequestHeaderTag.AuthRevision) revision = cursor.high < 0 ? Infinity : cursor.int64;
      }
    } catch (error) {
      if (!(error instanceof ProtoError) || cursor.tag !== RequestHeaderTag.AuthRevision) throw error;
      // Development builds wrote a token's revision of 2^64 or more as an overlong varint, at the end of the header.
      revision = Infinity;
    }
    return { user: nameFromBytes(bytes.subarray(userStart, userEnd)), revision };
  }

  /** Selects the user whose permissions the next checks use, by the caller number registered with `addCaller`. */
  setCaller(number: number): void {
    this.#setIdentity(
      this.#callers.get(number) ?? (number === anonymousCaller ? anonymousIdentity : invalidTokenIdentity),
    );
  }

  #setIdentity(identity: Identity): void {
    this.#identity = identity;
    this.#rights = this.#auth.rightsOf(identity.user);
    this.#rejection = checkIdentity(identity, this.#rights, this.#auth.revision);
  }

  /** The name of the current caller, or "" if it has no valid credentials. */
  get user(): string {
    return this.#identity.user;
  }

  #hasInvalidToken(): boolean {
    return this.#identity === invalidTokenIdentity;
  }

  /** Requires the root role. A token from an older auth revision is accepted. */
  checkAdmin(): EtcdErrorClass | null {
    if (!this.isEnabled) return null;
    if (this.#hasInvalidToken()) return ErrInvalidAuthToken;
    if (this.#identity.user === "") return ErrUserEmpty;
    if (this.#rights === undefined) return ErrUserNotFound;
    return this.#rights.isRoot ? null : ErrPermissionDenied;
  }

  /**
   * Requires a valid auth token, even if it is from an older auth revision or its user was deleted. `number` is the
   * caller number that was passed to `setCaller`.
   */
  checkAuthenticated(number: number): EtcdErrorClass | null {
    const isAnonymous = number === anonymousCaller && this.#rights === undefined;
    return this.isEnabled && isAnonymous ? ErrUserEmpty : this.checkToken();
  }

  /** Requires no token, but rejects an invalid one. */
  checkToken(): EtcdErrorClass | null {
    return this.isEnabled && this.#hasInvalidToken() ? ErrInvalidAuthToken : null;
  }

  /** Allows access to a user's details for that user and for administrators. */
  checkUserAccess(name: string): EtcdErrorClass | null {
    const rejection = this.checkAdmin();
    return rejection !== null && !this.#hasInvalidToken() && name === this.#identity.user ? null : rejection;
  }

  /** Allows access to a role's details for users with that role and for administrators. */
  checkRoleAccess(name: string): EtcdErrorClass | null {
    const rejection = this.checkAdmin();
    const isOwn = !this.#hasInvalidToken() && this.#auth.userOf(this.#identity.user)?.roles.includes(name) === true;
    return isOwn ? null : rejection;
  }

  /** Checks read permission for a Range, a watch or a Compare. */
  checkRead(span: KeySpan): EtcdErrorClass | null {
    return this.#checkSpan(Access.Read, span);
  }

  /** Returns the parts of `range` that the caller may read, or an error if there are none. */
  readableParts(range: KeyRange): { parts: readonly KeyRange[]; isWhole: boolean } | { rejection: EtcdErrorClass } {
    if (!this.isEnabled) return { parts: [range], isWhole: true };
    if (this.#rejection !== null) return { rejection: this.#rejection };
    const parts = this.#rights!.readableParts(range);
    if (parts.length === 0) return { rejection: ErrPermissionDenied };
    // A bound that no permission narrows is returned as the same object.
    return { parts, isWhole: parts[0]!.start === range.start && parts[0]!.end === range.end };
  }

  checkPut(checkPut: PutFields): EtcdErrorClass | null {
    if (!this.isEnabled) return null;
    const { bytes, keyStart, keyEnd, leaseLow, leaseHigh } = checkPut;
    const keyError = this.#rejection ?? this.#checkKey(Access.Write, bytes, keyStart, keyEnd);
    if (keyError !== null) return keyError;
    // The user must be able to write all keys of the lease. Otherwise it could not revoke the lease.
    const rejection = checkPut.hasLease ? this.checkLease(leaseLow, leaseHigh) : null;
    return rejection ?? (checkPut.prevKv ? this.#checkKey(Access.Read, bytes, keyStart, keyEnd) : null);
  }

  checkDeleteRange(request: DeleteRangeFields): EtcdErrorClass | null {
    return this.#checkSpan(Access.Write, request) ?? (request.prevKv ? this.#checkSpan(Access.Read, request) : null);
  }

  /** Checks all compares and operations of the TxnRequest in `bytes[start, end)`. */
  checkTxn(bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    if (!this.isEnabled) return null;
    this.#needsMerge = false;
    const rejection = this.#checkTxn(bytes, start, end);
    if (!this.#needsMerge) return rejection;
    const merged = mergeVariants(bytes, start, end);
    return this.#checkTxn(merged, 0, merged.length);
  }

  /** Requires write permission on all keys of a lease. Administrators always pass, and an unknown lease has no keys. */
  checkLease(low: number, high: number): EtcdErrorClass | null {
    const leases = this.#leases;
    if (this.checkAdmin() === null || !leases.has(low, high) || leases.keyCountOf(low, high) === 0) return null;
    if (this.#rejection !== null) return this.#rejection;
    // `rights` can serve as a cache key, because it is replaced whenever a user or role changes.
    const rights = this.#rights!;
    const mayWrite = (key: Uint8Array): boolean => this.#checkKey(Access.Write, key, 0, key.length) === null;
    return leases.everyKey(low, high, rights, mayWrite) ? null : ErrPermissionDenied;
  }

  /** Checks a transaction that is not in the Raft log yet. It also denies a range that another member might deny. */
  checkTxnToPropose(bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    this.#isProposing = true;
    try {
      return this.checkTxn(bytes, start, end);
    } finally {
      this.#isProposing = false;
    }
  }

  /** Checks a read-only transaction. As in etcd, it requires a valid token even if it names no key. */
  checkReadonlyTxn(bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    const isOld = this.isEnabled && this.#rejection === ErrAuthOldRevision;
    return this.checkToken() ?? this.checkTxn(bytes, start, end) ?? (isOld ? ErrAuthOldRevision : null);
  }

  /** Checks the given access to a single key. */
  checkKey(access: Access, checkKey: Uint8Array): EtcdErrorClass | null {
    if (!this.isEnabled) return null;
    return this.#rejection ?? this.#checkKey(access, checkKey, 0, checkKey.length);
  }

  /** Uses no recursion, because an etcd member can propose thousands of nested transactions. */
  #checkTxn(bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    const op = this.#op;
    this.#cursors.at(0).reset(bytes, start, end);
    for (let depth = 0; depth >= 0;) {
      const cursor = this.#cursors.at(depth);
      let rejection: EtcdErrorClass | null = null;
      if (!cursor.next()) depth--;
      else if (cursor.tag === TxnTag.Compare) {
        this.#compare.read(bytes, cursor.start, cursor.end);
        rejection = this.checkRead(this.#compare);
      } else if (cursor.tag === TxnTag.Success || cursor.tag === TxnTag.Failure) {
        if (!op.read(bytes, cursor.start, cursor.end)) this.#needsMerge = true;
        if (op.kind === OpKind.Txn) this.#cursors.at(++depth).reset(bytes, op.start, op.end);
        else rejection = this.#checkOp(bytes);
      }
      if (rejection !== null && !this.#needsMerge) return rejection;
    }
    return null;
  }

  /** Checks the operation that was just read, which is not a transaction. */
  #checkOp(bytes: Uint8Array): EtcdErrorClass | null {
    const { kind, start, end } = this.#op;
    switch (kind) {
      case OpKind.Range:
        this.#range.read(bytes, start, end);
        return this.checkRead(this.#range);
      case OpKind.Put:
        this.#put.read(bytes, start, end);
        return this.checkPut(this.#put);
      case OpKind.DeleteRange:
        this.#delete.read(bytes, start, end);
        return this.checkDeleteRange(this.#delete);
      default:
        return null;
    }
  }

  #checkSpan(access: Access, { bytes, keyStart, keyEnd, endStart, endEnd }: KeySpan): EtcdErrorClass | null {
    if (!this.isEnabled || this.#rejection !== null) return this.isEnabled ? this.#rejection : null;
    const isAmbiguous =
      this.#isProposing &&
      this.#rights!.dependsOnOrder(access, bytes.subarray(keyStart, keyEnd), bytes.subarray(endStart, endEnd)) &&
      this.#auth.hasUnorderedRole(this.#identity.user);
    if (isAmbiguous) return ErrPermissionDenied;
    return this.#rights!.allows(access, bytes, keyStart, keyEnd, endStart, endEnd) ? null : ErrPermissionDenied;
  }

  #checkKey(access: Access, bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    return this.#rights!.allows(access, bytes, start, end, end, end) ? null : ErrPermissionDenied;
  }
}
