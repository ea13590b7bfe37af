/**
 * Converts an encoded response message to JSON by protojson's rules. Field names are as declared, zero values are
 * omitted, empty submessages are printed, 64-bit integers are strings, enums are names, and bytes use standard base64.
 * Values are separated by `", "` as in etcd's build; streams use compact JSON, so the separator is a parameter.
 * The input must come from this server: fields in field number order, and each non-repeated field at most once.
 */
import { type FieldDescriptor, type MessageDescriptor, WireReader, WireType } from "../../proto/index.js";

/**
 * Text is moved to the output buffer once it has this length. A base64 value of this length goes there directly, because
 * joining it to the text would copy it once more.
 */
const textLengthMax = 1024;
/**
 * A value is converted in slices of this size, which is a multiple of three. V8 frees short strings while it encodes a
 * response, but long ones only afterward, which would double the memory that the JSON takes.
 */
const base64SliceBytes = 48 << 10;
/** Expected ratio of the JSON's size to the message's. Base64 alone accounts for 4/3. */
const growthUsual = 1.45;
const noOutput = Buffer.alloc(0);

/** Thrown for a message that is not encoded the way this server encodes it. */
class EncodeJsonError extends Error {
  override readonly name = "EncodeJsonError";
}

/** Returns the message as UTF-8 JSON, between the texts `start` and `end`. */
export function encodeJson(
  descriptor: MessageDescriptor,
  message: Uint8Array,
  separator = ", ",
  start = "",
  end = "",
): Uint8Array {
  const writer = new JsonWriter(message, separator, start);
  writer.message(descriptor, message.length);
  return writer.finish(end);
}

class JsonWriter {
  readonly #message: Buffer;
  readonly #reader: WireReader;
  readonly #separator: string;
  /** The JSON so far consists of `#chunks`, `#output[0, #length)` and `#text`. */
  readonly #chunks: Buffer[] = [];
  #output: Buffer = noOutput;
  #length = 0;
  #text: string;

  constructor(message: Uint8Array, separator: string, start: string) {
    this.#text = start;
    this.#message = Buffer.from(message.buffer, message.byteOffset, message.length);
    this.#reader = new WireReader(message, 0);
    this.#separator = separator;
  }

  finish(end: string): Uint8Array {
    this.#text += end;
    if (this.#output === noOutput) return Buffer.from(this.#text);
    this.#flush();
    const last = this.#output.subarray(0, this.#length);
    return this.#chunks.length === 0 ? last : Buffer.concat([...this.#chunks, last]);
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
      if (this.#text.length > textLengthMax) this.#flush();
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
    } else if (field.type === "bytes") this.#bytes(end);
    else this.#text += this.#scalar(field, end);
  }

  /** Reads a scalar and returns its JSON text. */
  #scalar(field: FieldDescriptor, end: number): string {
    const reader = this.#reader;
    switch (field.type) {
      case "bool":
        return String(reader.bool(end));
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

  #bytes(end: number): void {
    const stop = this.#reader.span(end);
    const start = this.#reader.spanStart;
    const length = 4 * Math.ceil((stop - start) / 3);
    this.#text += '"';
    if (length < textLengthMax) this.#text += this.#message.toString("base64", start, stop);
    else {
      this.#flush(length);
      for (let at = start; at < stop; at += base64SliceBytes) {
        const base64 = this.#message.toString("base64", at, Math.min(stop, at + base64SliceBytes));
        this.#length += this.#output.write(base64, this.#length, "latin1");
      }
    }
    this.#text += '"';
  }

  /** Moves the text to the output buffer, and makes sure that `moreBytes` fit after it. */
  #flush(moreBytes = 0): void {
    // A UTF-16 code unit takes at most three bytes.
    const bytes = 3 * this.#text.length + moreBytes;
    if (this.#length + bytes > this.#output.length) {
      if (this.#length > 0) this.#chunks.push(this.#output.subarray(0, this.#length));
      this.#output = Buffer.allocUnsafe(bytes + Math.ceil(growthUsual * (this.#message.length - this.#reader.at)));
      this.#length = 0;
    }
    this.#length += this.#output.write(this.#text, this.#length);
    this.#text = "";
  }
}

function isPacked(field: FieldDescriptor, tag: number): boolean {
  return field.repeated && (tag & 7) === WireType.Bytes && field.type !== "string" && field.type !== "bytes";
}
