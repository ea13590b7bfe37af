/** HPACK (RFC 7541) for a gRPC client, which sends every header as a literal and reads only a response's status. */
import { ProtocolError, ResetCode } from "./frames.js";
import { decodeHuffman } from "./huffman.js";

/** The fields of a header block that a gRPC client needs. */
export interface ResponseStatus {
  httpStatus: string | undefined;
  contentType: string | undefined;
  grpcStatus: string | undefined;
  grpcMessage: string | undefined;
}

type Field = readonly [name: string, value: string];

const staticTableLength = 61;
/** The `:status` values at indexes 8 to 14 of the static table. */
const staticStatuses = ["200", "204", "206", "304", "400", "404", "500"];
const contentTypeIndex = 31;
/** Entries that are of no interest have an empty name. */
const staticTable = Array.from({ length: staticTableLength + 1 }, (_, index): Field => {
  const status = staticStatuses[index - 8];
  return status === undefined ? [index === contentTypeIndex ? "content-type" : "", ""] : [":status", status];
});
/** The protocol's default, which this client does not change. */
export const tableBytesMax = 4096;
const entryOverheadBytes = 32;

function encodeString(text: string): Buffer {
  const bytes = Buffer.from(text, "latin1");
  const length = [Math.min(bytes.length, 127)];
  for (let rest = bytes.length - 127; rest >= 0; rest = rest < 128 ? -1 : rest >> 7)
    length.push(rest < 128 ? rest : (rest & 127) | 128);
  return Buffer.concat([Buffer.from(length), bytes]);
}

/** Encodes headers without using the dynamic table, so blocks can be cached, concatenated and sent in any order. */
export function encodeHeaders(headers: Readonly<Record<string, string>>): Buffer {
  // Proxies must never index a credential either (section 7.1.3).
  const literal = (name: string): Buffer => Buffer.of(name === "token" ? 0x10 : 0);
  return Buffer.concat(Object.entries(headers).flatMap((field) => [literal(field[0]), ...field.map(encodeString)]));
}

/** Decodes the header blocks of one connection, all of which it must see, in order. */
export class HeaderDecoder {
  /** The dynamic table, newest entry first. */
  readonly #table: Field[] = [];
  #tableBytes = 0;
  #capacity = tableBytesMax;
  #block: Buffer = Buffer.alloc(0);
  #at = 0;
  #end = 0;

  /** Decodes `block[start, end)`. Throws if it is malformed. */
  decode(block: Buffer, start: number, end: number): ResponseStatus {
    const status: ResponseStatus = {
      httpStatus: undefined,
      contentType: undefined,
      grpcStatus: undefined,
      grpcMessage: undefined,
    };
    this.#block = block;
    this.#at = start;
    this.#end = end;
    for (let hasField = false; this.#at < end;) {
      const field = this.#readField();
      if (field === null && hasField)
        throw new ProtocolError("hpack: table size update after a field", ResetCode.Compression);
      hasField = field !== null;
      if (field?.[0] === ":status") status.httpStatus = field[1];
      else if (field?.[0] === "content-type") status.contentType = field[1];
      else if (field?.[0] === "grpc-status") status.grpcStatus = field[1];
      else if (field?.[0] === "grpc-message") status.grpcMessage = field[1];
    }
    return status;
  }

  /** Returns null for a change of the table's capacity. */
  #readField(): Field | null {
    const first = this.#block[this.#at]!;
    if (first >= 0x80) return this.#lookUp(this.#readInteger(0x7f));
    if (first >= 0x40) return this.#insert(this.#readLiteral(0x3f));
    if (first < 0x20) return this.#readLiteral(0x0f);
    this.#capacity = this.#readInteger(0x1f);
    if (this.#capacity > tableBytesMax)
      throw new ProtocolError("hpack: dynamic table size is too large", ResetCode.Compression);
    this.#evict();
    return null;
  }

  #readLiteral(indexMask: number): Field {
    const index = this.#readInteger(indexMask);
    return [index === 0 ? this.#readString() : this.#lookUp(index)[0], this.#readString()];
  }

  #lookUp(index: number): Field {
    const field = index > staticTableLength ? this.#table[index - staticTableLength - 1] : staticTable[index];
    if (field === undefined || index === 0)
      throw new ProtocolError(`hpack: invalid index ${index}`, ResetCode.Compression);
    return field;
  }

  /**
   * The names of most static entries are left empty, which makes entries appear smaller than they are. They are then
   * evicted later than by the encoder, which is harmless because indexes count from the newest entry.
   */
  #insert(field: Field): Field {
    this.#table.unshift(field);
    this.#tableBytes += field[0].length + field[1].length + entryOverheadBytes;
    this.#evict();
    return field;
  }

  #evict(): void {
    while (this.#tableBytes > this.#capacity) {
      const [name, value] = this.#table.pop()!;
      this.#tableBytes -= name.length + value.length + entryOverheadBytes;
    }
  }

  #readByte(): number {
    if (this.#at >= this.#end) throw new ProtocolError("hpack: truncated header block", ResetCode.Compression);
    return this.#block[this.#at++]!;
  }

  #readInteger(mask: number): number {
    let value = this.#readByte() & mask;
    if (value < mask) return value;
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = this.#readByte();
      value += (byte & 127) << shift;
      if (byte < 128) return value;
    }
    throw new ProtocolError("hpack: integer is too large", ResetCode.Compression);
  }

  #readString(): string {
    const isHuffman = this.#block[this.#at]! >= 0x80;
    const length = this.#readInteger(0x7f);
    const start = this.#at;
    this.#at += length;
    if (this.#at > this.#end) throw new ProtocolError("hpack: truncated header block", ResetCode.Compression);
    return isHuffman
      ? decodeHuffman(this.#block.subarray(start, this.#at))
      : this.#block.toString("latin1", start, this.#at);
  }
}
