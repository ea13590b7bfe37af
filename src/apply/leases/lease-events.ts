/**
 * Lease events that the apply thread sends to the main thread, where the leader tracks lease expiry (the lease clock):
 *
 *   LEASES  u32 kind = 4, u32 count, f64 appliedBefore,
 *           then for each event: u32 idLow, u32 idHigh, f64 ttl, f64 remainingTtl (seconds)
 *           ttl 0: revoked; ttl −1: a lease checkpoint of remainingTtl; otherwise granted
 *           All events come from entries after the index appliedBefore.
 *
 * No event may be lost. Events are sent before any response that reflects their entries, so that a client with such a
 * response finds the main thread up to date.
 */
import { assert, fail } from "../../platform/base/index.js";
import type { LeaseObserver } from "../../state/lease/index.js";
import { ApplyMessageKind, type Outbox } from "../messages/messages.js";

const headerBytes = 16;
const eventBytes = 24;
/** Maximum number of events per message, so that the main thread's receive buffer stays small. */
const eventsMax = 512;
const checkpointMark = -1;

const leaseMessageBytesMax = headerBytes + eventsMax * eventBytes;

/** Buffers lease events and sends them to the main thread. */
export class LeaseEvents implements LeaseObserver {
  #bytes = new Uint8Array(1 << 12);
  #view = new DataView(this.#bytes.buffer);
  #length = 0;
  readonly #message = new Uint8Array(leaseMessageBytesMax);
  readonly #header = new DataView(this.#message.buffer);

  /** Notes that future events come from entries after `appliedIndex`. All earlier events must have been sent. */
  setAppliedBefore(appliedIndex: number): void {
    if (this.#length > 0) fail("apply: earlier lease events were not sent", { appliedIndex, bytes: this.#length });
    this.#header.setFloat64(8, appliedIndex, true);
  }

  granted(low: number, high: number, ttl: number, remainingTtl: number): void {
    this.#appendEvent(low, high, ttl, remainingTtl);
  }

  revoked(low: number, high: number): void {
    this.#appendEvent(low, high, 0, 0);
  }

  checkpointed(low: number, high: number, remainingTtl: number): void {
    this.#appendEvent(low, high, checkpointMark, remainingTtl);
  }

  /**
   * Sends the buffered events. The main thread's mailbox has no effective limit (`toMainBytesMax`). If it rejected them
   * anyway, the member must stop, because responses would overtake them.
   */
  send(to: Outbox): void {
    for (let sent = 0; sent < this.#length;) {
      const bytes = Math.min(this.#length - sent, eventsMax * eventBytes);
      this.#header.setUint32(0, ApplyMessageKind.Leases, true);
      this.#header.setUint32(4, bytes / eventBytes, true);
      this.#message.set(this.#bytes.subarray(sent, sent + bytes), headerBytes);
      const isSent = to.send(this.#message, headerBytes + bytes);
      assert(isSent, "the main thread's mailbox rejected lease events");
      sent += bytes;
    }
    this.#length = 0;
  }

  /** Removes all buffered events and returns them as one message of unlimited length. Used at startup. */
  drainAll(): Uint8Array {
    const message = new Uint8Array(headerBytes + this.#length);
    new DataView(message.buffer).setUint32(0, ApplyMessageKind.Leases, true);
    new DataView(message.buffer).setUint32(4, this.#length / eventBytes, true);
    message.set(this.#bytes.subarray(0, this.#length), headerBytes);
    this.#length = 0;
    return message;
  }

  #appendEvent(low: number, high: number, ttl: number, remainingTtl: number): void {
    if (this.#length + eventBytes > this.#bytes.length) {
      const longer = new Uint8Array(2 * this.#bytes.length);
      longer.set(this.#bytes);
      this.#bytes = longer;
      this.#view = new DataView(longer.buffer);
    }
    this.#view.setUint32(this.#length, low, true);
    this.#view.setUint32(this.#length + 4, high, true);
    this.#view.setFloat64(this.#length + 8, ttl, true);
    this.#view.setFloat64(this.#length + 16, remainingTtl, true);
    this.#length += eventBytes;
  }
}

/** Returns the applied index before the events of the LEASES message at `start`. It is 0 in the startup message. */
export function appliedBefore(from: DataView, start: number): number {
  return from.getFloat64(start + 8, true);
}

/** Passes each event of the LEASES message at `start` to `observer`. */
export function readLeaseEvents(from: DataView, start: number, observer: LeaseObserver): void {
  const count = from.getUint32(start + 4, true);
  for (let i = 0, at = start + headerBytes; i < count; i++, at += eventBytes) {
    const low = from.getUint32(at, true);
    const high = from.getUint32(at + 4, true);
    const ttl = from.getFloat64(at + 8, true);
    const remainingTtl = from.getFloat64(at + 16, true);
    if (ttl === 0) observer.revoked(low, high);
    else if (ttl === checkpointMark) observer.checkpointed(low, high, remainingTtl);
    else observer.granted(low, high, ttl, remainingTtl);
  }
}
