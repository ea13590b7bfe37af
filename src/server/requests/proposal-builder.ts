/**
 * Collects the proposals of one main thread wake-up (one pass over the newly arrived calls) into a single EntryBatch. A
 * request's bytes are copied into an `InternalRaftRequest`, next to a header with the request ID.
 *
 * Invariant: every entry has the canonical encoding (proto/canonical.ts), so that all etcd releases read it alike. A
 * request with any other encoding is encoded again.
 *
 * Thread: main. The buffer is reused; `takeBatch` copies the batch out of it once.
 */
import { ByteSlab, EntryBatch, fail, GrowableBuffer, normalEntryTypes } from "../../platform/base/index.js";
import {
  canonicalize,
  InternalRaftRequestDescriptor,
  isCanonical,
  RequestField,
  RequestHeaderTag,
  sizeVarint,
  writeVarint,
} from "../../proto/index.js";
import { zeroRevision } from "../../state/auth/index.js";
import type { Callers, Identity } from "./callers.js";
import { requestIdVarintBytesMax, type RequestIdGenerator } from "./request-id.js";

/**
 * Maximum bytes that wrapping an unauthenticated request in an `InternalRaftRequest` adds: tags, lengths, the header's
 * ID field, and the empty LeaseCheckpoint that accompanies a tenant change.
 */
const overheadBytesMax = 3 + 5 + 2 + 5 + 1 + requestIdVarintBytesMax + 2;
/** Maximum additional overhead of an authenticated request, not counting the user name. */
const identityBytesMax = 1 + 5 + 1 + 10;
const bytesMin = 1 << 14;
const countMin = 64;

/** A batch of proposals, as returned by `takeBatch`. */
export interface ProposalBatch {
  /** The entries. Term and index are 0 because they have no position in the Raft log yet. */
  readonly batch: EntryBatch;
  /** Sequence number (low 48 bits) of the first entry's request ID. The other entries follow consecutively. */
  readonly firstSequence: number;
  /** ID of the call waiting for each entry, or 0 if there is none. */
  readonly callIds: Uint32Array;
}

export class ProposalBuilder {
  readonly #ids: RequestIdGenerator;
  readonly #callers: Callers;
  readonly #requestBytesMax: number;
  /**
   * Backing memory for batches. The Raft log keeps thousands of them, and at moderate load each is one short request.
   */
  readonly #slab = new ByteSlab();
  readonly #buffer = new GrowableBuffer(bytesMin);
  #ends = new Uint32Array(countMin);
  #callIds = new Uint32Array(countMin);
  #length = 0;
  #count = 0;
  #firstSequence = 0;

  /** `requestBytesMax`: --max-request-bytes, the limit of a marshalled request. */
  constructor(ids: RequestIdGenerator, callers: Callers, requestBytesMax: number) {
    this.#ids = ids;
    this.#callers = callers;
    this.#requestBytesMax = requestBytesMax;
  }

  get count(): number {
    return this.#count;
  }

  get byteLength(): number {
    return this.#length;
  }

  /**
   * Adds a request that `caller` has made: `bytes[start, end)` is the well-formed message of InternalRaftRequest's
   * `field`. Returns false, and adds nothing, when the marshalled request is over the limit.
   */
  addRequest(field: number, bytes: Uint8Array, start: number, end: number, callId: number, caller: number): boolean {
    // A tenant change is not a part of etcd's schema, and only etcd-ts reads it.
    const type = InternalRaftRequestDescriptor.byNumber.get(field)?.message;
    if (type === undefined || isCanonical(type, bytes, start, end))
      return this.#add(field, bytes, start, end, callId, caller);
    const canonical = canonicalize(type, bytes, start, end);
    return this.#add(field, canonical, 0, canonical.length, callId, caller);
  }

  #add(field: number, bytes: Uint8Array, start: number, end: number, callId: number, caller: number): boolean {
    const identity = this.#callers.identityOf(caller);
    const from = this.#length;
    this.#reserve(end - start + overheadBytesMax + identity.user.length + identityBytesMax);
    const sequence = this.#ids.next();
    if (this.#count === 0) this.#firstSequence = sequence;
    if (sequence !== this.#firstSequence + this.#count) {
      fail("request IDs are not consecutive", { sequence, first: this.#firstSequence, count: this.#count });
    }
    if (field === RequestField.TenantChange) this.#writeNoOp();
    if (field > RequestField.Header) this.#writeHeader(sequence, identity);
    this.#writeTag(field);
    this.#writeVarint(end - start);
    this.#copy(bytes, start, end);
    if (field < RequestField.Header) this.#writeHeader(sequence, identity);
    if (this.#length - from > this.#requestBytesMax) return this.#undo(from);
    this.#ends[this.#count] = this.#length;
    this.#callIds[this.#count] = callId;
    this.#count++;
    return true;
  }

  /** Returns the collected batch, or null if it is empty, and resets the builder. */
  takeBatch(): ProposalBatch | null {
    if (this.#count === 0) return null;
    const proposals = {
      batch: new EntryBatch({
        term: 0,
        firstIndex: 0,
        types: normalEntryTypes(this.#count),
        ends: this.#ends.slice(0, this.#count),
        bytes: this.#slab.copy(this.#buffer.bytes, this.#length),
      }),
      firstSequence: this.#firstSequence,
      callIds: this.#callIds.slice(0, this.#count),
    };
    this.#length = 0;
    this.#count = 0;
    this.#buffer.trim();
    return proposals;
  }

  /** Rolls back a rejected request, including its ID, because the IDs in a batch must be consecutive. */
  #undo(from: number): false {
    this.#length = from;
    this.#ids.rollBack();
    return false;
  }

  #reserve(count: number): void {
    this.#buffer.reserve(this.#length + count, this.#length);
    if (this.#count < this.#ends.length) return;
    const ends = new Uint32Array(this.#count * 2);
    ends.set(this.#ends);
    this.#ends = ends;
    const callIds = new Uint32Array(this.#count * 2);
    callIds.set(this.#callIds);
    this.#callIds = callIds;
  }

  #copy(bytes: Uint8Array, start: number, end: number): void {
    // A loop beats `set(subarray)` for short requests: no view is made.
    const into = this.#buffer.bytes;
    let at = this.#length;
    if (end - start <= 64) for (let i = start; i < end; i++) into[at++] = bytes[i]!;
    else into.set(bytes.subarray(start, end), at);
    this.#length += end - start;
  }

  /**
   * Writes an empty LeaseCheckpoint as a no-op. etcd members panic on an entry without a request type that they know.
   */
  #writeNoOp(): void {
    this.#writeTag(RequestField.LeaseCheckpoint);
    this.#writeVarint(0);
  }

  #writeHeader(sequence: number, { user, authRevision }: Identity): void {
    this.#writeTag(RequestField.Header);
    const lengthAt = this.#length++;
    this.#buffer.bytes[this.#length++] = RequestHeaderTag.Id;
    this.#length = this.#ids.writeVarint(sequence, this.#buffer.bytes, this.#length);
    if (user.length > 0 || authRevision !== 0) this.#writeUser(user, authRevision);
    const length = this.#length - lengthAt - 1;
    if (length >= 0x80) this.#widenHeaderLength(lengthAt + 1, length);
    else this.#buffer.bytes[lengthAt] = length;
  }

  #writeUser(user: Uint8Array, authRevision: number): void {
    if (user.length > 0) {
      this.#buffer.bytes[this.#length++] = RequestHeaderTag.Username;
      this.#writeVarint(user.length);
      this.#copy(user, 0, user.length);
    }
    if (authRevision === zeroRevision) return;
    this.#buffer.bytes[this.#length++] = RequestHeaderTag.AuthRevision;
    this.#writeVarint(authRevision || this.#callers.authRevision);
  }

  /** Shifts the header to make space for a length varint of more than one byte, as a long user name needs. */
  #widenHeaderLength(at: number, length: number): void {
    const end = this.#length;
    const shift = sizeVarint(length) - 1;
    this.#buffer.bytes.copyWithin(at + shift, at, end);
    this.#length = at - 1;
    this.#writeVarint(length);
    this.#length = end + shift;
  }

  /** Tag of a length-delimited field. */
  #writeTag(field: number): void {
    this.#writeVarint(field * 8 + 2);
  }

  #writeVarint(value: number): void {
    this.#length = writeVarint(value, this.#buffer.bytes, this.#length);
  }
}
