/**
 * A unary call, by far the most common kind. It uses event handlers directly, which is cheaper than iterating over a
 * stream.
 */
import type { ClientHttp2Stream, IncomingHttpHeaders } from "node:http2";
import { framed, messageLength, onlyMessage, readingFailed, tooLong } from "./grpc-frames.js";

export class UnaryCall {
  readonly #call: ClientHttp2Stream;
  readonly #responseBytesMax: number;
  #chunks: Buffer[] = [];
  #status: IncomingHttpHeaders | undefined;

  constructor(call: ClientHttp2Stream, responseBytesMax: number) {
    this.#call = call;
    this.#responseBytesMax = responseBytesMax;
  }

  cancel(): void {
    this.#call.close(8);
  }

  /** Sends the request and returns the response message. Rejects with EtcdError. */
  send(request: Uint8Array): Promise<Uint8Array> {
    const call = this.#call;
    const onHeaders = (headers: IncomingHttpHeaders): void => {
      if (headers["grpc-status"] !== undefined) this.#status = headers;
    };
    return new Promise((resolve, reject) => {
      let isSettled = false;
      const settle = (): void => {
        if (isSettled) return;
        isSettled = true;
        try {
          const { "grpc-status": code, "grpc-message": text } = this.#status ?? {};
          resolve(onlyMessage(code, text, this.#chunks.length === 1 ? this.#chunks[0]! : Buffer.concat(this.#chunks)));
        } catch (error) {
          reject(error as Error);
        }
      };
      call.on("response", onHeaders);
      call.on("trailers", onHeaders);
      call.on("data", (chunk: Buffer) => {
        this.#chunks.push(chunk);
        const length = messageLength(this.#chunks);
        if (length <= this.#responseBytesMax) return;
        reject(tooLong(length, this.#responseBytesMax));
        this.cancel();
      });
      call.on("error", ({ message }: Error) => reject(readingFailed(message)));
      call.on("end", () => {
        if (this.#status !== undefined) settle();
      });
      call.on("close", settle);
      call.end(framed(request));
    });
  }
}
