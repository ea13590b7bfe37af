/**
 * Writes bodies to a uWebSockets.js response without losing data and with little buffered there. It works around two
 * bugs in uWebSockets.js:
 * - A chunk larger than the free space in the cork buffer is dropped if the socket accepts none of the data corked
 *   before it.
 * - With an `onWritable` handler, buffered data is sent only together with the next write.
 *
 * Data is therefore written in parts that fit in the cork buffer, each corked separately, until one blocks. When the
 * socket is writable again, the data buffered by uWebSockets.js is flushed first.
 * Invariant: uWebSockets.js buffers at most two parts of a stream. The rest is queued here.
 */
import { type BodySink, lengthPrefix } from "./exchange.js";
import type { UnsentMessages } from "./unsent-messages.js";
import type { UwsResponse } from "./uws.js";

/** Maximum size of a part. With its chunk framing, it fits in uWebSockets.js's 16 KiB cork buffer. */
const partBytesMax = 15 << 10;

interface PacedStreamOptions {
  /** Number of bytes already written to the response in this event loop iteration. */
  readonly headBytes: number;
  /** Called when the response has ended and must no longer be used. */
  readonly ended: () => void;
  readonly unsent: UnsentMessages;
}

/** A streamed response body that is written at the client's pace. It is safe to write to it from any callback. */
export class PacedStream implements BodySink {
  readonly #response: UwsResponse;
  readonly #waiting: Uint8Array[] = [];
  /** Bytes written in this event loop iteration, all of which may be in one cork buffer. */
  #corkedBytes: number;
  #isScheduled = false;
  /** True while uWebSockets.js is applying backpressure. */
  #isFull = false;
  #wasFull = false;
  #endRequested = false;
  readonly #ended: () => void;
  readonly #unsent: UnsentMessages;
  #isClosed = false;
  #drained: () => void = () => {};

  constructor(response: UwsResponse, { headBytes, ended, unsent }: PacedStreamOptions) {
    this.#response = response;
    this.#corkedBytes = headBytes;
    this.#ended = ended;
    this.#unsent = unsent;
    this.#schedule();
    response.onWritable(() => {
      this.#writable();
      return true;
    });
  }

  write(message: Uint8Array): boolean {
    if (this.#isClosed) return true;
    const head = lengthPrefix(message.length);
    const bytes = head.length + message.length;
    if (bytes + this.#corkedBytes <= partBytesMax && this.#waiting.length === 0 && !this.#isFull) {
      this.#writePart(Buffer.concat([head, message]));
    } else {
      this.#waiting.push(head);
      for (let at = 0; at < message.length; at += partBytesMax) {
        this.#waiting.push(message.subarray(at, at + partBytesMax));
      }
      this.#unsent.add(head);
      this.#unsent.add(message);
    }
    this.#schedule();
    this.#wasFull = this.#isFull || this.#waiting.length > 0;
    return !this.#wasFull;
  }

  onDrain(callback: () => void): void {
    this.#drained = callback;
  }

  end(): void {
    this.#endRequested = true;
    this.#pump();
  }

  /** Discards the queued data. Called when the client has disconnected, which invalidates the response. */
  abandon(): void {
    this.#isClosed = true;
    this.#waiting.length = 0;
  }

  /** Schedules the remaining writes outside any uWebSockets.js callback, where a cork contains only one part. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#corkedBytes = 0;
      this.#pump();
    });
  }

  #writable(): void {
    if (this.#isClosed) return;
    this.#isFull = false;
    // Flush the data that uWebSockets.js has buffered. If that blocks, this method is called again.
    this.#response.cork(() => {});
    if (this.#isScheduled) return;
    this.#pump();
  }

  #pump(): void {
    if (this.#isClosed) return;
    let count = 0;
    let bytes = 0;
    while (!this.#isScheduled && !this.#isFull && count < this.#waiting.length) {
      const part = this.#waiting[count++]!;
      bytes += part.length;
      this.#writePart(part);
      this.#corkedBytes = 0;
    }
    this.#waiting.splice(0, count);
    if (bytes > 0) this.#unsent.sent(bytes);
    if (this.#waiting.length > 0) return;
    if (this.#endRequested) {
      this.#isClosed = true;
      this.#response.cork(() => this.#response.end());
      this.#ended();
    } else if (this.#wasFull && !this.#isFull) {
      this.#wasFull = false;
      this.#drained();
    }
  }

  #writePart(part: Uint8Array): void {
    this.#corkedBytes += part.length + 16;
    this.#response.cork(() => (this.#isFull = !this.#response.write(part)));
  }
}

/**
 * Sends a complete body at the client's pace, without copying it. `sent` receives the number of bytes that each write
 * sent.
 */
export function sendPaced(response: UwsResponse, body: Uint8Array, sent: (bytes: number) => void): void {
  let before = 0;
  const send = (from: number): boolean => {
    const [ok, isDone] = response.tryEnd(body.subarray(from), body.length);
    const now = isDone ? body.length : response.getWriteOffset();
    sent(now - before);
    before = now;
    return ok;
  };
  response.onWritable(send);
  response.cork(() => void send(0));
}
