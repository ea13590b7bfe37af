/** A bidirectional gRPC stream on a dedicated connection, which sends and receives raw encoded messages. */
import http2 from "node:http2";
import { frame } from "./grpc.js";
import { hangMs } from "./until.js";

/** Interval at which `next` repeats its request. A watch progress request that comes too early gets no response. */
const retryIntervalMs = 100;

export class GrpcStream {
  /** Messages that have arrived and have not been consumed yet. */
  readonly #arrived: Buffer[] = [];
  readonly #session: http2.ClientHttp2Session;
  readonly #stream: http2.ClientHttp2Stream;
  /** The chunks of an incomplete message. `#bytesNeeded` is the length required before parsing can continue. */
  #partial: Buffer[] = [];
  #partialBytes = 0;
  #bytesNeeded = 5;
  #wake: (() => void) | null = null;
  /** grpc-status and grpc-message once the stream has ended. */
  #end: { status: number; message: string } | null = null;

  constructor(port: number, path: string, headers: Readonly<Record<string, string>> = {}) {
    this.#session = http2.connect(`http://127.0.0.1:${port}`, { settings: { initialWindowSize: 1 << 24 } });
    this.#session.on("error", () => {});
    this.#stream = this.#session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      te: "trailers",
      ...headers,
    });
    this.#stream.on("error", () => {});
    this.#stream.on("data", (chunk: Buffer) => this.#onData(chunk));
    const ended = (fields: http2.IncomingHttpHeaders): void => {
      const status = fields["grpc-status"];
      if (status === undefined) return;
      this.#end = { status: Number(status), message: decodeURIComponent(String(fields["grpc-message"] ?? "")) };
      this.#wake?.();
    };
    this.#stream.on("response", ended);
    this.#stream.on("trailers", ended);
    this.#stream.on("close", () => this.#wake?.());
  }

  send(message: Uint8Array): void {
    this.#stream.write(frame(message));
  }

  /** Returns and removes all messages received since the last call. */
  drainMessages(): Buffer[] {
    return this.#arrived.splice(0);
  }

  /**
   * Waits for at least one message and returns all that have arrived. `sendRequest` is called first, and repeatedly
   * until one arrives.
   */
  async next(sendRequest: () => void = () => {}): Promise<Buffer[]> {
    for (const end = performance.now() + hangMs; this.#end === null && performance.now() < end;) {
      sendRequest();
      await this.changed(retryIntervalMs);
      if (this.#arrived.length > 0) return this.drainMessages();
    }
    throw new Error(
      this.#end === null ? `no message within ${hangMs / 1000} s` : `ended: ${JSON.stringify(this.#end)}`,
    );
  }

  /**
   * Resolves when a message arrives, the stream ends or is reset, or `msMax` elapses. Resolves immediately if a message
   * is waiting.
   */
  async changed(msMax: number): Promise<void> {
    if (this.#arrived.length > 0 || this.#end !== null) return;
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, msMax);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
    this.#wake = null;
  }

  /** Whether more messages may arrive. */
  get isOpen(): boolean {
    return this.#end === null && !this.#stream.closed && !this.#stream.destroyed;
  }

  get end(): { readonly status: number; readonly message: string } | null {
    return this.#end;
  }

  /** Closes the sending side. The server can continue to send. */
  halfClose(): void {
    this.#stream.end();
  }

  close(): void {
    this.#session.destroy();
  }

  #onData(chunk: Buffer): void {
    this.#partial.push(chunk);
    this.#partialBytes += chunk.length;
    if (this.#partialBytes < this.#bytesNeeded) return;
    let rest = Buffer.concat(this.#partial);
    for (;;) {
      this.#bytesNeeded = rest.length < 5 ? 5 : 5 + rest.readUInt32BE(1);
      if (rest.length < this.#bytesNeeded) break;
      this.#arrived.push(Buffer.from(rest.subarray(5, this.#bytesNeeded)));
      rest = rest.subarray(this.#bytesNeeded);
    }
    this.#partial = [rest];
    this.#partialBytes = rest.length;
    this.#wake?.();
  }
}
