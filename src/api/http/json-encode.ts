/**
 * Converts an encoded response message to JSON by protojson's rules. Field names are as declared, zero values are
 * omitted, empty submessages are printed, 64-bit integers are strings, enums are names, and bytes use standard base64.
 * Values are separated by `", "` as in etcd's build; streams use compact JSON, so the separator is a parameter.
 * The input must come from this server: fields in field number order, and each non-repeated field at most once.
 */
import { type FieldDescriptor, type MessageDescriptor, WireReader, WireType } from "../../proto/index.js";

/** Output is flushed in chunks of about this length, so that a response can exceed V8's maximum string length. */
const chunkLengthMax = 1 << 22;

/** Thrown for a message that is not encoded the way this server encodes it. */
class EncodeJsonError extends Error {
  override readonly name = "EncodeJsonError";
}

/** Returns the message as UTF-8 JSON. */
export function encodeJson(descriptor: MessageDescriptor, message: Uint8Array, separator = ", "): Uint8Array {
  const writer = new JsonWriter(message, separator);
  writer.message(descriptor, message.length);
  return writer.finish();
}

class JsonWriter {
  readonly #message: Uint8Array;
  readonly #reader: WireReader;
  readonly #separator: string;
  readonly #chunks: Buffer[] = [];
  #text = "";

  constructor(message: Uint8Array, separator: string) {
    this.#message = message;
    this.#reader = new WireReader(message, 0);
    this.#separator = separator;
  }

  finish(): Uint8Array {
    this.#flush();
    return this.#chunks.length === 1 ? this.#chunks[0]! : Buffer.concat(this.#chunks);
  }

  /** Writes the message that ends at `end`. */
  message(descriptor: MessageDescriptor, end: number): void {
    const reader = this.#reader;
    this.#text += "{";
    // The last field that was written. If it is repeated, its list is still open.
    let previous: FieldDescriptor | undefined;
    while (reader.at < end) {
      const tag = reader.tag(end);
      const field = descriptor.byNumber.get(tag >>> 3);
      if (field === undefined || this.#isOmitted(field, tag)) {
        reader.skip(tag, end);
        continue;
      }
      if (field === previous && field.repeated) this.#text += this.#separator;
      else this.#beginField(descriptor, field, previous);
      this.#value(field, tag, end);
      previous = field;
      if (this.#text.length > chunkLengthMax) this.#flush();
    }
    this.#text += previous?.repeated ? "]}" : "}";
  }

  /** Returns true if the reader is at an empty packed list, or at a zero scalar that is not in a list or a oneof. */
  #isOmitted(field: FieldDescriptor, tag: number): boolean {
    // The number zero and the length of an empty value are both encoded as a zero byte.
    if (this.#message[this.#reader.at] !== 0 || field.type === "message") return false;
    return field.repeated ? isPacked(field, tag) : field.oneof === undefined;
  }

  /** Ends the previous field, and writes everything that precedes the first value of `field`. */
  #beginField(descriptor: MessageDescriptor, field: FieldDescriptor, previous: FieldDescriptor | undefined): void {
    if (previous !== undefined) {
      if (field.number <= previous.number) throw new EncodeJsonError(`${descriptor.name}: fields out of order`);
      if (previous.repeated) this.#text += "]";
      this.#text += this.#separator;
    }
    this.#text += field.repeated ? `"${field.name}":[` : `"${field.name}":`;
  }

  /** Writes the value that follows `tag`: a submessage, the elements of a packed list, or a scalar. */
  #value(field: FieldDescriptor, tag: number, end: number): void {
    const reader = this.#reader;
    if (field.message) {
      this.message(field.message, reader.enter(end));
      reader.leave();
    } else if (isPacked(field, tag)) {
      const stop = reader.length(end);
      this.#text += this.#scalar(field, stop);
      while (reader.at < stop) this.#text += this.#separator + this.#scalar(field, stop);
    } else this.#text += this.#scalar(field, end);
  }

  /** Reads a scalar and returns its JSON text. */
  #scalar(field: FieldDescriptor, end: number): string {
    const reader = this.#reader;
    switch (field.type) {
      case "bool":
        return String(reader.bool(end));
      case "bytes": {
        const stop = reader.span(end);
        return `"${this.#base64(reader.spanStart, stop)}"`;
      }
      case "string":
        return JSON.stringify(reader.string(end));
      case "enum": {
        const number = reader.int32(end);
        const name = field.enum!.byNumber.get(number);
        return name === undefined ? String(number) : `"${name}"`;
      }
      case "int32":
        return String(reader.int32(end));
      case "uint32":
        return String(reader.uint32(end));
      default:
        return this.#integer64(field.type.startsWith("u"), end);
    }
  }

  /** Formats a 64-bit integer. Most are small enough to avoid a bigint. */
  #integer64(isUnsigned: boolean, end: number): string {
    const reader = this.#reader;
    reader.varint(end);
    const { lo, hi } = reader;
    if (hi >>> 0 < 0x20_0000) return `"${(hi >>> 0) * 2 ** 32 + (lo >>> 0)}"`;
    return `"${(BigInt(isUnsigned ? hi >>> 0 : hi | 0) << 32n) | BigInt(lo >>> 0)}"`;
  }

  #base64(start: number, end: number): string {
    const { buffer, byteOffset } = this.#message;
    return Buffer.from(buffer, byteOffset + start, end - start).toString("base64");
  }

  #flush(): void {
    if (this.#text.length > 0 || this.#chunks.length === 0) this.#chunks.push(Buffer.from(this.#text));
    this.#text = "";
  }
}

function isPacked(field: FieldDescriptor, tag: number): boolean {
  return field.repeated && (tag & 7) === WireType.Bytes && field.type !== "string" && field.type !== "bytes";
}
