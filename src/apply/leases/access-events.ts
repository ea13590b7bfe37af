/**
 * Sends the users' permissions and the leases' keys to the main thread, which authorizes lease renewals with them.
 * Nothing is observed or sent while authentication is disabled.
 *
 *   ACCESS  u32 kind = 8, u32 length of the message,
 *           then for each event: u32 AccessEvent, u32 low, u32 high, u32 length, bytes
 *
 * The existing state is copied in slices. Each event carries the current value of one item, so the copy and later
 * changes may interleave. Like lease events, these are sent before any response that reflects their entries.
 */
import { assert, type Prng } from "../../platform/base/index.js";
import type { AuthObserver, AuthStore, RightsChange } from "../../state/auth/index.js";
import type { KeyObserver, LeaseTable } from "../../state/lease/index.js";
import { ApplyMessageKind, type Outbox } from "../messages/messages.js";

const AccessEvent = {
  /** Discards all earlier events. `low` is a hash seed. */
  Reset: 1,
  /** Marks the end of the copy. */
  Complete: 2,
  /** The bytes are a `RightsChange` in JSON. */
  Rights: 3,
  /** The bytes are a key, and `low` and `high` are the ID of its lease, or 0. */
  Key: 4,
} as const;

const headerBytes = 8;
const eventHeaderBytes = 16;
/** Maximum size of a message, unless it has only one event. One slice of the copy fills about one message. */
const messageBytesMax = 32 << 10;
/** A smaller message does not wake the main thread, which reads it before a renewal or with the next progress report. */
const wakingBytes = 4 << 10;
const noBytes = new Uint8Array(0);

export interface AccessObserver extends KeyObserver {
  reset(hashSeed: number): void;
  completed(): void;
  rightsChanged(change: RightsChange): void;
}

interface AccessEventsOptions {
  readonly auth: AuthStore;
  readonly leases: LeaseTable;
  readonly toMain: Outbox;
  readonly prng: Prng;
  /** Schedules the next slice of the copy, after a pause in which the main thread can read the previous one. */
  readonly later: (run: () => void) => void;
}

export class AccessEvents implements AuthObserver, KeyObserver {
  readonly #options: AccessEventsOptions;
  #bytes = Buffer.alloc(messageBytesMax);
  #length = headerBytes;
  #sentCount = 0;
  /** The copy in progress. Each step appends one event. */
  #copy: Generator<void> | null = null;

  constructor(options: AccessEventsOptions) {
    this.#options = options;
    options.auth.observer = this;
    if (options.auth.isEnabled) this.reset();
  }

  reset(): void {
    const { auth, leases, prng } = this.#options;
    if (!auth.isEnabled && leases.keyObserver === undefined) return;
    leases.keyObserver = auth.isEnabled ? this : undefined;
    this.#append(AccessEvent.Reset, prng.uint32(), 0, noBytes, 0, 0);
    this.#copy = auth.isEnabled ? this.#copyAll() : null;
    if (this.#copy !== null) this.#copySlice(this.#copy);
  }

  rightsChanged(change: RightsChange): void {
    if (!this.#options.auth.isEnabled) return;
    const bytes = Buffer.from(JSON.stringify(change));
    this.#append(AccessEvent.Rights, 0, 0, bytes, 0, bytes.length);
  }

  keyMoved(bytes: Uint8Array, start: number, end: number, low: number, high: number): void {
    this.#append(AccessEvent.Key, low, high, bytes, start, end);
  }

  /** Sends the buffered events. */
  send(): void {
    if (this.#length === headerBytes) return;
    const { toMain } = this.#options;
    const bytes = this.#bytes;
    const length = this.#length;
    bytes.writeUInt32LE(ApplyMessageKind.Access, 0);
    bytes.writeUInt32LE(length, 4);
    const isSent = toMain.sendParts?.(bytes, length, noBytes, length < wakingBytes) ?? toMain.send(bytes, length);
    assert(isSent, "the main thread's mailbox rejected access events");
    this.#length = headerBytes;
    this.#sentCount++;
    if (bytes.length > messageBytesMax) this.#bytes = Buffer.alloc(messageBytesMax);
  }

  /** Abandons the copy in progress. */
  stop(): void {
    this.#copy = null;
  }

  *#copyAll(): Generator<void> {
    const { auth, leases } = this.#options;
    for (const change of auth.asChanges()) yield this.rightsChanged(change);
    for (const { bytes, length, low, high } of leases.attached()) yield this.keyMoved(bytes, 0, length, low, high);
    this.#append(AccessEvent.Complete, 0, 0, noBytes, 0, 0);
    this.send();
  }

  #copySlice(copy: Generator<void>): void {
    if (copy !== this.#copy) return;
    for (const before = this.#sentCount; this.#sentCount === before;) if (copy.next().done === true) return;
    this.#options.later(() => this.#copySlice(copy));
  }

  #append(event: number, low: number, high: number, from: Uint8Array, start: number, end: number): void {
    const eventBytes = eventHeaderBytes + end - start;
    if (this.#length + eventBytes > messageBytesMax) this.send();
    if (headerBytes + eventBytes > messageBytesMax) this.#bytes = Buffer.alloc(headerBytes + eventBytes);
    const bytes = this.#bytes;
    let at = bytes.writeUInt32LE(event, this.#length);
    at = bytes.writeUInt32LE(low >>> 0, at);
    at = bytes.writeUInt32LE(high >>> 0, at);
    at = bytes.writeUInt32LE(end - start, at);
    for (let i = start; i < end; i++) bytes[at++] = from[i]!;
    this.#length = at;
  }
}

/** Passes each event of the ACCESS message at `offset` to `observer`. */
export function readAccessEvents(from: DataView, offset: number, observer: AccessObserver): void {
  const bytes = Buffer.from(from.buffer, from.byteOffset + offset, from.getUint32(offset + 4, true));
  for (let at = headerBytes; at < bytes.length;) {
    const event = bytes.readUInt32LE(at);
    const low = bytes.readUInt32LE(at + 4);
    const start = at + eventHeaderBytes;
    const end = start + bytes.readUInt32LE(at + 12);
    if (event === AccessEvent.Key) observer.keyMoved(bytes, start, end, low, bytes.readUInt32LE(at + 8));
    else if (event === AccessEvent.Reset) observer.reset(low);
    else if (event === AccessEvent.Complete) observer.completed();
    // The cast is safe because `AccessEvents` wrote the text.
    else observer.rightsChanged(JSON.parse(bytes.toString("utf8", start, end)) as RightsChange);
    at = end;
  }
}
