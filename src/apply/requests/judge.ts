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
export const anonymous = 0;
export const impostor = 1;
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
const headersKept = 1024;

interface Asker {
  readonly user: string;
  /** Of the permissions by which it is known; Infinity: those of now; 0: it has not said who it is. */
  readonly revision: number;
}

const anonymousAsker: Asker = { user: "", revision: 0 };
/** Whoever shows a token that is good for nothing. */
const impostorAsker: Asker = { user: "", revision: 0 };

/** Of entries: their headers without the ID. */
interface KnownHeader {
  readonly bytes: Uint8Array;
  readonly asker: Asker;
}

export class Judge {
  readonly #auth: AuthStore;
  readonly #leases: Pick<LeaseTable, "has" | "keyCountOf" | "everyKey">;
  readonly #callers = new Map<number, Asker>();
  /** By their hash. */
  readonly #headers: (KnownHeader | undefined)[] = Array.from({ length: headersKept }, () => undefined);
  readonly #header = new FieldCursor();
  readonly #cursors = new CursorStack();
  readonly #op = new OpReader();
  readonly #put = new PutFields();
  readonly #delete = new DeleteRangeFields();
  readonly #range = new RangeFields();
  readonly #compare = new CompareFields();
  /** An op has given its variant more than once. */
  #merges = false;
  // Who asks, and what follows from that now.
  #asker = anonymousAsker;
  #rights: Rights | undefined;
  /** Why no key may be touched; null: the rights decide. */
  #refusal: EtcdErrorClass | null = null;

  constructor(auth: AuthStore, leases: Pick<LeaseTable, "has" | "keyCountOf" | "everyKey">) {
    this.#auth = auth;
    this.#leases = leases;
  }

  /** False: auth is off, and nothing need be asked. */
  get isOn(): boolean {
    return this.#auth.isEnabled;
  }

  /** Main gives a caller this number; numbers rise. */
  addCaller(number: number, user: string, revision: number): void {
    this.#callers.set(number, { user, revision: revision || Infinity });
    this.#callers.delete(number - callersMax);
  }

  /** The entry asks whose RequestHeader is `bytes[start, end)`. */
  entry(bytes: Uint8Array, start: number, end: number): void {
    const cursor = this.#header;
    cursor.reset(bytes, start, end);
    // Behind the ID, which comes first, the headers of one user's entries are alike.
    const from = cursor.next() && cursor.tag === RequestHeaderTag.Id ? cursor.position : start;
    const slot = hashOfBytes(bytes, from, end) & (headersKept - 1);
    let known = this.#headers[slot];
    if (known === undefined || compareBytes(known.bytes, bytes, from, end) !== 0) {
      known = { bytes: copyOf(bytes, from, end), asker: this.#askerNamedIn(bytes, from, end) };
      this.#headers[slot] = known;
    }
    this.#ask(known.asker);
  }

  #askerNamedIn(bytes: Uint8Array, start: number, end: number): Asker {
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
  caller(number: number): void {
    this.#ask(this.#callers.get(number) ?? (number === anonymous ? anonymousAsker : impostorAsker));
  }

  #ask(asker: Asker): void {
    this.#asker = asker;
    this.#rights = this.#auth.rightsOf(asker.user);
    this.#refusal = this.#refusalOf(asker, this.#rights);
  }

  #refusalOf(asker: Asker, rights: Rights | undefined): EtcdErrorClass | null {
    const { user, revision } = asker;
    if (asker === impostorAsker) return ErrInvalidAuthToken;
    if (revision === 0) return user === "" && rights !== undefined ? null : ErrUserEmpty;
    if (revision < this.#auth.revision) return ErrAuthOldRevision;
    return rights === undefined ? ErrPermissionDenied : null;
  }

  get #isImpostor(): boolean {
    return this.#asker === impostorAsker;
  }

  /** What administrators alone may do; an old token will do. */
  administration(): EtcdErrorClass | null {
    if (!this.isOn) return null;
    if (this.#isImpostor) return ErrInvalidAuthToken;
    if (this.#asker.user === "") return ErrUserEmpty;
    if (this.#rights === undefined) return ErrUserNotFound;
    return this.#rights.isRoot ? null : ErrPermissionDenied;
  }

  /** What everybody may do who shows a good token, be it old or its user gone. `number` is the caller's. */
  anything(number: number): EtcdErrorClass | null {
    const isNobody = number === anonymous && this.#rights === undefined;
    return this.isOn && isNobody ? ErrUserEmpty : this.token();
  }

  /** What needs no token, but no bad one either. */
  token(): EtcdErrorClass | null {
    return this.isOn && this.#isImpostor ? ErrInvalidAuthToken : null;
  }

  /** What is about one user: its own business, and administrators'. */
  aboutUser(name: string): EtcdErrorClass | null {
    const refusal = this.administration();
    return refusal !== null && !this.#isImpostor && name === this.#asker.user ? null : refusal;
  }

  /** What is about one role: that of its users, and administrators'. */
  aboutRole(name: string): EtcdErrorClass | null {
    const refusal = this.administration();
    const isOwn = !this.#isImpostor && this.#auth.userOf(this.#asker.user)?.roles.includes(name) === true;
    return isOwn ? null : refusal;
  }

  /** Of a Range, a watch or a Compare. */
  read(span: KeySpan): EtcdErrorClass | null {
    return this.#access(Access.Read, span);
  }

  put(put: PutFields): EtcdErrorClass | null {
    if (!this.isOn) return null;
    const { bytes, keyStart, keyEnd, leaseLow, leaseHigh } = put;
    const isRefused = this.#refusal ?? this.#key(Access.Write, bytes, keyStart, keyEnd);
    if (isRefused !== null) return isRefused;
    // Whose lease holds keys that this user may not write could not be revoked by it.
    const refusal = put.hasLease ? this.lease(leaseLow, leaseHigh) : null;
    return refusal ?? (put.prevKv ? this.#key(Access.Read, bytes, keyStart, keyEnd) : null);
  }

  deleteRange(request: DeleteRangeFields): EtcdErrorClass | null {
    return this.#access(Access.Write, request) ?? (request.prevKv ? this.#access(Access.Read, request) : null);
  }

  /** Of the TxnRequest `bytes[start, end)`. */
  txn(bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    if (!this.isOn) return null;
    this.#merges = false;
    const refusal = this.#txn(bytes, start, end, 0);
    if (!this.#merges) return refusal;
    const merged = mergeVariants(bytes, start, end);
    return this.#txn(merged, 0, merged.length, 0);
  }

  /** Whether all keys of a lease may be written; administrators need not ask. One that is not there has none. */
  lease(low: number, high: number): EtcdErrorClass | null {
    const leases = this.#leases;
    if (this.administration() === null || !leases.has(low, high) || leases.keyCountOf(low, high) === 0) return null;
    if (this.#refusal !== null) return this.#refusal;
    // Rights are made anew when a user or role changes.
    const rights = this.#rights!;
    const mayWrite = (key: Uint8Array): boolean => this.#key(Access.Write, key, 0, key.length) === null;
    return leases.everyKey(low, high, rights, mayWrite) ? null : ErrPermissionDenied;
  }

  /** Of a transaction that only reads: as in etcd it needs a good token, even when it names nothing. */
  readonlyTxn(bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    const isOld = this.isOn && this.#refusal === ErrAuthOldRevision;
    return this.token() ?? this.txn(bytes, start, end) ?? (isOld ? ErrAuthOldRevision : null);
  }

  /** Of one key, whatever is asked of it. */
  key(access: Access, key: Uint8Array): EtcdErrorClass | null {
    if (!this.isOn) return null;
    return this.#refusal ?? this.#key(access, key, 0, key.length);
  }

  #txn(bytes: Uint8Array, start: number, end: number, depth: number): EtcdErrorClass | null {
    const cursor = this.#cursors.at(depth);
    cursor.reset(bytes, start, end);
    while (cursor.next()) {
      let refusal: EtcdErrorClass | null = null;
      if (cursor.tag === TxnTag.Compare) {
        this.#compare.read(bytes, cursor.start, cursor.end);
        refusal = this.read(this.#compare);
      } else if (cursor.tag === TxnTag.Success || cursor.tag === TxnTag.Failure) {
        refusal = this.#branchOp(bytes, cursor.start, cursor.end, depth);
      }
      if (refusal !== null && !this.#merges) return refusal;
    }
    return null;
  }

  #branchOp(bytes: Uint8Array, opStart: number, opEnd: number, depth: number): EtcdErrorClass | null {
    if (!this.#op.read(bytes, opStart, opEnd)) this.#merges = true;
    const { kind, start, end } = this.#op;
    switch (kind) {
      case OpKind.Range:
        this.#range.read(bytes, start, end);
        return this.read(this.#range);
      case OpKind.Put:
        this.#put.read(bytes, start, end);
        return this.put(this.#put);
      case OpKind.DeleteRange:
        this.#delete.read(bytes, start, end);
        return this.deleteRange(this.#delete);
      case OpKind.Txn:
        return this.#txn(bytes, start, end, depth + 1);
      default:
        return null;
    }
  }

  #access(access: Access, { bytes, keyStart, keyEnd, endStart, endEnd }: KeySpan): EtcdErrorClass | null {
    if (!this.isOn || this.#refusal !== null) return this.isOn ? this.#refusal : null;
    return this.#rights!.allows(access, bytes, keyStart, keyEnd, endStart, endEnd) ? null : ErrPermissionDenied;
  }

  #key(access: Access, bytes: Uint8Array, start: number, end: number): EtcdErrorClass | null {
    return this.#rights!.allows(access, bytes, start, end, end, end) ? null : ErrPermissionDenied;
  }
}
