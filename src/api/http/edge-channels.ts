/**
 * The HTTP thread's end of the edge's channels: connections without file descriptors, which the edge uses when it has
 * many HTTP/1.1 clients. `native/core/src/edge/channel.rs` describes the records.
 * Invariant: each direction of a channel has at most one Data record that has not been acknowledged.
 * Thread: HTTP.
 */
import { Duplex } from "node:stream";
import { ReplyBatchWriter, ReplyKind } from "../../platform/native/index.js";

const Operation = { Open: 0, OpenMetrics: 1, Data: 2, Ack: 3, End: 4, Close: 5 } as const;
/** Size of a reply record's header, and of the serial number and operation that follow it. */
const headerBytes = 16;
const prefixBytes = 5;
/** Maximum size of the data in one record. */
const dataBytesMax = 64 << 10;

type Send = (operation: number, data?: Uint8Array) => void;

export class EdgeChannels {
  readonly #reply: (bytes: Uint8Array, length: number) => void;
  readonly #serve: (connection: Duplex, isMetrics: boolean) => void;
  /** The open channels, by the edge's slot for their client. */
  readonly #channels = new Map<number, Channel>();
  readonly #writer = new ReplyBatchWriter();

  /** `reply` sends records to the edge, and `serve` receives each new connection. */
  constructor(
    reply: (bytes: Uint8Array, length: number) => void,
    serve: (connection: Duplex, isMetrics: boolean) => void,
  ) {
    this.#reply = reply;
    this.#serve = serve;
  }

  /** Handles one record from the edge, which closes a slot's channel before it opens the next. */
  receive(record: Uint8Array): void {
    const view = new DataView(record.buffer, record.byteOffset);
    const slot = view.getUint32(4, true);
    const operation = view.getUint8(headerBytes + 4);
    const channel = this.#channels.get(slot);
    switch (operation) {
      case Operation.Data:
        return channel?.received(record.subarray(headerBytes + prefixBytes, headerBytes + view.getUint32(12, true)));
      case Operation.Ack:
        return channel?.acknowledged();
      case Operation.End:
        return void channel?.push(null);
      case Operation.Close:
        this.#channels.delete(slot);
        return void channel?.destroy();
      default:
        return this.#open(slot, view.getUint32(headerBytes, true), operation === Operation.OpenMetrics);
    }
  }

  close(): void {
    for (const channel of this.#channels.values()) channel.destroy();
  }

  #open(slot: number, serial: number, isMetrics: boolean): void {
    const writer = this.#writer;
    const channel = new Channel((operation, data) => {
      const message = Buffer.allocUnsafe(prefixBytes + (data?.length ?? 0));
      message.writeUInt32LE(serial);
      message[4] = operation;
      if (data !== undefined) message.set(data, prefixBytes);
      writer.message(slot, ReplyKind.Channel, message);
      this.#reply(writer.bytes, writer.length);
      writer.clear();
    });
    this.#channels.set(slot, channel);
    this.#serve(channel, isMetrics);
  }
}

class Channel extends Duplex {
  readonly #send: Send;
  /** Whether the last data from the edge is unacknowledged, because the reader has enough. */
  #owesAck = false;
  /** The write in progress, with the data that has not been sent yet. */
  #write: { rest: Uint8Array; readonly done: () => void } | undefined;

  constructor(send: Send) {
    super();
    this.#send = send;
  }

  /** Called with data from the edge, which is valid only during the call. */
  received(data: Uint8Array): void {
    this.#owesAck = true;
    if (this.push(Buffer.from(data))) this._read();
  }

  /** Called when the edge can accept more data. */
  acknowledged(): void {
    const write = this.#write;
    if (write === undefined) return;
    if (write.rest.length === 0) {
      this.#write = undefined;
      return write.done();
    }
    this.#send(Operation.Data, write.rest.subarray(0, dataBytesMax));
    write.rest = write.rest.subarray(dataBytesMax);
  }

  override _read(): void {
    if (this.#owesAck) this.#send(Operation.Ack);
    this.#owesAck = false;
  }

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    this.#write = { rest: Buffer.concat(chunks.map(({ chunk }) => chunk)), done };
    this.acknowledged();
  }

  override _final(done: () => void): void {
    this.#send(Operation.Close);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#send(Operation.Close);
    done(error);
  }
}
