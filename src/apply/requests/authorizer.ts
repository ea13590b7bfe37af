/**
 * Whether a caller may do what it asks: the one place where a permission is asked for, of entries, reads, watches and
 * calls for administrators alike. First who asks is said (`entry`, `caller`), then what: each answer is why not, or null.
 * As in etcd a request is judged by all that it names, whichever branch a transaction takes.
 *
 * Thread: apply. An entry is judged alike on all members: by its header, the auth store and the leases.
 */
import { copyOf, hashOfBytes } from "../../platform/base/index.js";
import { Access, type AuthStore, compareBytes, type Rights } from "../../state/auth/index.js";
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
  PutFields,
  RangeFields,
  RequestHeaderTag,
  TxnTag,
} from "../../proto/index.js";

/** In place of a caller's number: nobody in particular, or one whose token is good for nothing. */
export const anonymousCaller = 0;
export const invalidTokenCaller = 1;
/** Callers that are remembered; main gives one that is older a new number before it is used again. */
export const callersMax = 1 << 16;

/** Where a key, or a range of keys, lies in a request. */
interface KeySpan {
  readonly bytes: Uint8Array;
  readonly keyStart: number;
  readonly keyEnd: number;
  readonly endStart: number;
  readonly endEnd: number;
}

/** Users whose entries' headers need not be read again; a power of two. */
const headerCacheSize = 1024;

interface Identity {
  readonly user: string;
  /** Of the permissions by which it is known; Infinity: those of now; 0: it has not said who it is. */
  readonly revision: number;
}

const anonymousIdentity: Identity = { user: "", revision: 0 };
/** Whoever shows a token that is good for nothing. */
const invalidTokenIdentity: Identity = { user: "", revision: 0 };

/** Of entries: their headers without the ID. */
interface CachedHeader {
  readonly bytes: Uint8Array;
  readonly identity: Identity;
}

export class Authorizer {
  readonly #auth: AuthStore;
  readonly #leases: Pick<LeaseTable, "has" | "keyCountOf" | "everyKey">;
  readonly #callers = new Map<number, Identity>();
  /** By their hash. */
  readonly #headers: (CachedHeader | undefined)[] = Array.from({ length: headerCacheSize }, () => undefined);
  readonly #header = new FieldCursor();
  readonly #cursors = new CursorStack();
  readonly #op = new OpReader();
  readonly #put = new PutFields();
  readonly #delete = new DeleteRangeFields();
  readonly #range = new RangeFields();
  readonly #compare = new CompareFields();
  /** An op has given its variant more than once. */
  #needsMerge = false;
  // Who asks, and what follows from that now.
  #identity = anonymousIdentity;
  #rights: Rights | undefined;
  /** Why no key may be touched; null: the rights decide. */
  #rejection: EtcdErrorClass | null = null;

  constructor(auth: AuthStore, leases: Pick<LeaseTable, "has" | "keyCountOf" | "everyKey">) {
    this.#auth = auth;
    this.#leases = leases;
  }

  /** False: auth is off, and nothing need be asked. */
  get isEnabled(): boolean {
    return this.#auth.isEnabled;
  }

  /** Main gives a caller this number; numbers rise. */
  addCaller(number: number, user: string, revision: number): void {
    this.#callers.set(number, { user, revision: revision || Infinity });
    this.#callers.delete(number - callersMax);
  }

  /** The entry asks whose RequestHeader is `bytes[start, end)`. */
  setCallerFromEntry(bytes: Uint8Array, start: number, end: number): void {
    const cursor = this.#header;
    cursor.reset(bytes, start, end);
    // Behind the ID, which comes first, the headers of one user's entries are alike.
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
    while (cursor.next()) {
      if (cursor.tag === RequestHeaderTag.Username) [userStart, userEnd] = [cursor.start, cursor.end];
      else if (cursor.tag === RequestHeaderTag.AuthRevision) revision = cursor.int64;
    }
    return { user: Buffer.from(bytes.subarray(userStart, userEnd)).toString(), revision };
  }

  /** The caller of that number asks. */
  setCaller(number: number): void {
    this.#setIdentity(
      this.#callers.get(number) ?? (number === anonymousCaller ? anonymousIdentity : invalidTokenIdentity),
    );
  }

  #setIdentity(identity: Identity): void {
    this.#identity = identity;
    this.#rights = this.#auth.rightsOf(identity.user);
    this.#rejection = this.#checkIdentity(identity, this.#rights);
  }

  #checkIdentity(identity: Identity, rights: Rights | undefined): EtcdErrorClass | null {
    const { user, revision } = identity;
    if (identity === invalidTokenIdentity) return ErrInvalidAuthToken;
    if (revision === 0) return user === "" && rights !== undefined ? null : ErrUserEmpty;
    if (revision < this.#auth.revision) return ErrAuthOldRevision;
    return rights === undefined ? ErrPermissionDenied : null;
  }

  get #hasInvalidToken(): boolean {
    return this.#identity === invalidTokenIdentity;
  }

  /** What administrators alone may do; an old token will do. */
  checkAdmin(): EtcdErrorClass | null {
    if (!this.isEnabled) return null;
    if (this.#hasInvalidToken) return ErrInvalidAuthToken;
    if (this.#identity.user === "") return ErrUserEmpty;
    if (this.#rights === undefined) return ErrUserNotFound;
    return this.#rights.isRoot ? null : ErrPermissionDenied;
  }

  /** What everybody may do who shows a good token, be it old or its user gone. `number` is the caller's. */
  checkAuthenticated(number: number): EtcdErrorClass | null {
    const isAnonymous = number === anonymousCaller && this.#rights === undefined;
    return this.isEnabled && isAnonymous ? ErrUserEmpty : this.checkToken();
  }

  /** What needs no token, but no bad one either. */
  checkToken(): EtcdErrorClass | null {
    return this.isEnabled && this.#hasInvalidToken ? ErrInvalidAuthToken : null;
  }

  /** What is about one user: its own business, and administrators'. */
  checkUserAccess(name: string): EtcdErrorClass | null {
    const rejection = this.checkAdmin();
    return rejection !== null && !this.#hasInvalidToken && name === this.#identity.user ? null : rejection;
  }

  /** What is about one role: that of its users, and administrators'. */
  checkRoleAccess(name: string): EtcdErrorClass | null {
    const rejection = this.checkAdmin();
    const isOwn = !this.#hasInvalidToken && this.#auth.userOf(this.#identity.user)?.roles.includes(name) === true;
    return isOwn ? null : rejection;
  }

  /** Of a Range, a watch or a Compare. */
  checkRead(span: KeySpan): EtcdErrorClass | null {
    return this.#checkSpan(Access.Read, span);
  }

  checkPut(checkPut: PutFields): EtcdErrorClass | null {
    if (!this.isEnabled) return null;
    const { bytes, keyStart, keyEnd, leaseLow, leaseHigh } = checkPut;
    const keyError = this.#rejection ?? this.#checkKey(Access.Write, bytes, keyStart, keyEnd);
    if (keyError !== null) return keyError;
    // Whose lease holds keys that this user may not write could not be revoked by it.
    const rejection = checkPut.hasLease ? this.checkLease(leaseLow, leaseHigh) : null;
    return rejection ?? (checkPut.prevKv ? this.#checkKey(Access.Read, bytes, keyStart, keyEnd) : null);
  }

  checkDeleteRange(request: DeleteRangeFields): EtcdErrorClass | null {
    return this.#checkSpan(Access.Write, request) ?? (request.prevKv ? this.#checkSpan(Access.Read, request) : null);
  }

  /** Of the TxnRequest `bytes[start, end)`. */
  checkTxn(bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    if (!this.isEnabled) return null;
    this.#needsMerge = false;
    const rejection = this.#checkTxn(bytes, start, end, 0);
    if (!this.#needsMerge) return rejection;
    const merged = mergeVariants(bytes, start, end);
    return this.#checkTxn(merged, 0, merged.length, 0);
  }

  /** Whether all keys of a lease may be written; administrators need not ask. One that is not there has none. */
  checkLease(low: number, high: number): EtcdErrorClass | null {
    const leases = this.#leases;
    if (this.checkAdmin() === null || !leases.has(low, high) || leases.keyCountOf(low, high) === 0) return null;
    if (this.#rejection !== null) return this.#rejection;
    // Rights are made anew when a user or role changes.
    const rights = this.#rights!;
    const mayWrite = (key: Uint8Array): boolean => this.#checkKey(Access.Write, key, 0, key.length) === null;
    return leases.everyKey(low, high, rights, mayWrite) ? null : ErrPermissionDenied;
  }

  /** Of a transaction that only reads: as in etcd it needs a good token, even when it names nothing. */
  checkReadonlyTxn(bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    const isOld = this.isEnabled && this.#rejection === ErrAuthOldRevision;
    return this.checkToken() ?? this.checkTxn(bytes, start, end) ?? (isOld ? ErrAuthOldRevision : null);
  }

  /** Of one key, whatever is asked of it. */
  checkKey(access: Access, checkKey: Uint8Array): EtcdErrorClass | null {
    if (!this.isEnabled) return null;
    return this.#rejection ?? this.#checkKey(access, checkKey, 0, checkKey.length);
  }

  #checkTxn(bytes: Uint8Array, start: number, end: number, depth: number): EtcdErrorClass | null {
    const cursor = this.#cursors.at(depth);
    cursor.reset(bytes, start, end);
    while (cursor.next()) {
      let rejection: EtcdErrorClass | null = null;
      if (cursor.tag === TxnTag.Compare) {
        this.#compare.read(bytes, cursor.start, cursor.end);
        rejection = this.checkRead(this.#compare);
      } else if (cursor.tag === TxnTag.Success || cursor.tag === TxnTag.Failure) {
        rejection = this.#checkOp(bytes, cursor.start, cursor.end, depth);
      }
      if (rejection !== null && !this.#needsMerge) return rejection;
    }
    return null;
  }

  #checkOp(bytes: Uint8Array, opStart: number, opEnd: number, depth: number): EtcdErrorClass | null {
    if (!this.#op.read(bytes, opStart, opEnd)) this.#needsMerge = true;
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
      case OpKind.Txn:
        return this.#checkTxn(bytes, start, end, depth + 1);
      default:
        return null;
    }
  }

  #checkSpan(access: Access, { bytes, keyStart, keyEnd, endStart, endEnd }: KeySpan): EtcdErrorClass | null {
    if (!this.isEnabled || this.#rejection !== null) return this.isEnabled ? this.#rejection : null;
    return this.#rights!.allows(access, bytes, keyStart, keyEnd, endStart, endEnd) ? null : ErrPermissionDenied;
  }

  #checkKey(access: Access, bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    return this.#rights!.allows(access, bytes, start, end, end, end) ? null : ErrPermissionDenied;
  }
}
