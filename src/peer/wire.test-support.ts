/** Raft's messages as another member reads them: written to streams and read from these, as between real members. */
import { MessageType, type Message } from "../raft/index.js";
import { EncodedEntries } from "./entry-codec.js";
import { decodeMessage, encodeMessage } from "./message-codec.js";
import { StreamDecoder, StreamEncoder, StreamKind } from "./stream-codec.js";

/** What a chunk of an HTTP/1.1 body has before and behind its data. */
const [chunkHeadBytes, chunkTailBytes] = [10, 2];

interface Stream {
  readonly encoder: StreamEncoder;
  readonly decoder: StreamDecoder;
}

/** All streams on which one member sends. */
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

  /** It travels before the snapshot's file, in the same request. */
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
