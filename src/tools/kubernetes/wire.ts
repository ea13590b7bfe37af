/** Splits a protobuf message into its fields, without a schema. */
import { ProtoError, WireReader, WireType } from "../../proto/index.js";

export interface WireField {
  readonly number: number;
  /** A bigint for a varint or a fixed-width number, and bytes for everything else. */
  readonly value: bigint | Buffer;
}

const empty = Buffer.alloc(0);

/** Throws RangeError if the bytes are not a message. */
export function wireFields(bytes: Buffer): WireField[] {
  const reader = new WireReader(bytes, 0);
  const fields: WireField[] = [];
  try {
    while (reader.at < bytes.length) {
      const tag = reader.tag(bytes.length);
      fields.push({ number: tag >>> 3, value: readValue(reader, bytes, tag) });
    }
  } catch (error) {
    throw error instanceof ProtoError ? new RangeError(error.message) : error;
  }
  return fields;
}

function readValue(reader: WireReader, bytes: Buffer, tag: number): bigint | Buffer {
  const start = reader.at;
  switch (tag & 7) {
    case WireType.Varint:
      return reader.int64(bytes.length);
    case WireType.Bytes: {
      const end = reader.span(bytes.length);
      return bytes.subarray(reader.spanStart, end);
    }
    case WireType.Fixed64:
      reader.skip(tag, bytes.length);
      return bytes.readBigInt64LE(start);
    case WireType.Fixed32:
      reader.skip(tag, bytes.length);
      return BigInt(bytes.readInt32LE(start));
    default:
      throw new RangeError("a tag is invalid");
  }
}

/** The fields of a small message with a fixed layout. */
export class Parts {
  readonly #fields: readonly WireField[];

  constructor(bytes: Buffer) {
    this.#fields = wireFields(bytes);
  }

  get isEmpty(): boolean {
    return this.#fields.length === 0;
  }

  get(number: number): WireField["value"] | undefined {
    return this.#fields.findLast((field) => field.number === number)?.value;
  }

  bytes(number: number): Buffer {
    const value = this.get(number);
    return typeof value === "object" ? value : empty;
  }

  /** Returns each occurrence of a repeated message. */
  all(number: number): Parts[] {
    return this.#fields.flatMap((field) =>
      field.number === number && typeof field.value === "object" ? [new Parts(field.value)] : [],
    );
  }

  integer(number: number): number {
    const value = this.get(number);
    return typeof value === "bigint" ? Number(value) : 0;
  }
}
