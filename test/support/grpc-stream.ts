/** One bidirectional gRPC stream on a connection of its own: messages out as given, messages in as they come. */
import http2 from "node:http2";
import { frame } from "./grpc.js";
import { hangMs } from "./until.js";

/** A request for progress may come too early to be answered. */
const retryIntervalMs = 100;

export class GrpcStream {
  /** Messages that have come and were not taken. */
  readonly #arrived: Buffer[] = [];
  readonly #session: http2.ClientHttp2Session;
  readonly #stream: http2.ClientHttp2Stream;
  /** What has come of a message that is not whole, and how long that must be for a further look. */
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

  /** All that has come since the last call. */
  drainMessages(): Buffer[] {
    return this.#arrived.splice(0);
  }

  /** Waits for messages and takes all that have come. `ask` is called first, and again for as long as none comes. */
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

  /** Resolves when something comes or the stream ends or is reset, or after so long; at once when something waits. */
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

  /** Whether more may come. */
  get isOpen(): boolean {
    return !this.#stream.closed && !this.#stream.destroyed;
  }

  get end(): { readonly status: number; readonly message: string } | null {
    return this.#end;
  }

  /** Ends this side; the server may go on. */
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
