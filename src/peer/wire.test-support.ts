/** Passes Raft messages through the real stream encoder and decoder, so that tests see them as a peer would. */
import type { Message } from "../raft/index.js";
import { chunkHeadBytes } from "./chunk-buffer.js";
import { decodeMessage, encodeMessage } from "./message-codec.js";
import { StreamDecoder, StreamEncoder, StreamKind } from "./stream-codec.js";
import { fromWire, toWire, type WireMessage } from "./wire-message.js";

interface Stream {
  readonly encoder: StreamEncoder;
  readonly decoder: StreamDecoder;
}

/** The outgoing streams of one member. */
export class Wire {
  readonly #decoded: WireMessage[] = [];
  readonly #streams = new Map<bigint, Stream>();
  readonly #appendStreams = new Map<bigint, Stream>();

  roundTrip(m: Message): Message {
    const { encoder, decoder } = this.#streamOf(m);
    encoder.add(toWire(m));
    decoder.read(encoder.output.bytes, chunkHeadBytes, encoder.output.end);
    encoder.output.clear();
    return fromWire(this.#decoded.pop()!)!;
  }

  /** Round-trips a MsgSnap, which is not sent on a stream but in the request that carries the snapshot file. */
  roundTripSnapshot(m: Message): Message {
    return fromWire(decodeMessage(encodeMessage(toWire(m))))!;
  }

  #streamOf({ kind: messageKind, from, to }: Message): Stream {
    const kind = messageKind === "append" ? StreamKind.MsgApp : StreamKind.Message;
    const streams = messageKind === "append" ? this.#appendStreams : this.#streams;
    const found = streams.get(to);
    if (found !== undefined) return found;
    const stream = {
      encoder: new StreamEncoder(kind),
      decoder: new StreamDecoder(kind, { from, to }, (each) => this.#decoded.push(each)),
    };
    streams.set(to, stream);
    return stream;
  }
}
