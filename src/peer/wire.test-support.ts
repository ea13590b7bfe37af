/** Passes Raft messages through the real stream encoder and decoder, so that tests see them as a peer would. */
import { MessageType, type Message } from "../raft/index.js";
import { EncodedEntries } from "./entry-codec.js";
import { decodeMessage, encodeMessage } from "./message-codec.js";
import { StreamDecoder, StreamEncoder, StreamKind } from "./stream-codec.js";

/** Size of the framing before and after the data of an HTTP/1.1 chunk. */
const [chunkHeadBytes, chunkTailBytes] = [10, 2];

interface Stream {
  readonly encoder: StreamEncoder;
  readonly decoder: StreamDecoder;
}

/** The outgoing streams of one member. */
export class Wire {
  readonly #encoded = new EncodedEntries();
  readonly #streams = new Map<string, Stream>();

  roundTrip(m: Message): Message {
    const { encoder, decoder } = this.#streamOf(m);
    encoder.add(m);
    this.#encoded.clear();
    const chunk = encoder.takeChunk();
    const read: Message[] = [];
    decoder.read(chunk.subarray(chunkHeadBytes, -chunkTailBytes), (each) => read.push(each));
    encoder.recycle(chunk);
    return read[0]!;
  }

  /** Round-trips a MsgSnap, which is not sent on a stream but in the request that carries the snapshot file. */
  roundTripSnapshot(m: Message): Message {
    return decodeMessage(encodeMessage(m, this.#encoded));
  }

  #streamOf({ type, from, to }: Message): Stream {
    const kind = type === MessageType.App ? StreamKind.MsgApp : StreamKind.Message;
    const name = `${kind} ${to}`;
    const found = this.#streams.get(name);
    if (found !== undefined) return found;
    const stream = {
      encoder: new StreamEncoder(kind, this.#encoded),
      decoder: new StreamDecoder(kind, { from, to }),
    };
    this.#streams.set(name, stream);
    return stream;
  }
}
