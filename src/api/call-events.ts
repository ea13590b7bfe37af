/** Sends and receives the events of forwarded calls on a connection between two members, in gRPC's framing. */
import type { Duplex } from "node:stream";
import { framed, MessageReader } from "../client/index.js";
import { decodeCallEvent, encodeCallEvent, ProtoError, type CallEvent, type CallEventInit } from "../proto/index.js";

/** gRPC's limit on the size of a message. */
const eventBytesMax = 2 ** 31 - 1;

export const framedEvent = (event: CallEventInit): Uint8Array => framed(encodeCallEvent(event));

/** Passes each event to `receive`. Malformed input destroys the connection. */
export function readEvents(connection: Duplex, receive: (event: CallEvent) => void): void {
  const reader = new MessageReader(eventBytesMax);
  const receiver = { message: (bytes: Uint8Array) => receive(decodeCallEvent(bytes)) };
  connection.on("error", () => {});
  connection.on("end", () => connection.destroy());
  connection.on("data", (chunk: Buffer) => {
    try {
      if (reader.read(chunk, receiver) !== null) connection.destroy();
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
      connection.destroy();
    }
  });
}
