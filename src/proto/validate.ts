/**
 * Checks whether Go's parser (protobuf-go 1.36) would accept bytes as a given message, and returns its error message if
 * not. An entry that a peer cannot parse would crash that peer, so nothing unparsable may be proposed. Clients see the
 * error message. test/fuzz/ compares this with Go's parser.
 *
 * Clients control the nesting depth, so the check uses no recursion and allocates no object per message.
 *
 * Thread: any. Not reentrant.
 */
import { isUtf8 } from "node:buffer";
import type { FieldDescriptor, MessageDescriptor } from "./descriptor.js";
import { depthMax, emptyBytes, invalidUtf8, ProtoError, recursionTooDeep, WireReader, WireType } from "./wire.js";

export class MessageValidator {
  /** Nesting depth of the last valid message. It is 1 if there were no sub-messages. */
  depth = 0;
  readonly #reader = new WireReader(emptyBytes, 0);
  // Stacks with the types and end offsets of the messages that enclose the one being read.
  readonly #outerTypes: MessageDescriptor[] = [];
  readonly #outerEnds: number[] = [];

  /** Returns undefined if `bytes[start, end)` parses as `type`, and otherwise the error message of Go's parser. */
  check(type: MessageDescriptor, bytes: Uint8Array, start: number, end: number): string | undefined {
    this.depth = 1;
    this.#reader.reset(bytes, start);
    try {
      this.#walk(type, bytes, end);
      return undefined;
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
      this.#outerTypes.length = this.#outerEnds.length = 0;
      return error.message === invalidUtf8 ? invalidUtf8 : `proto: ${error.message}`;
    } finally {
      // The reader must not keep the caller's buffer alive.
      this.#reader.reset(emptyBytes, 0);
    }
  }

  /** Reads all fields, including those of sub-messages. Throws `ProtoError` at the first invalid one. */
  #walk(type: MessageDescriptor, bytes: Uint8Array, end: number): void {
    const reader = this.#reader;
    while (reader.at < end || this.#outerEnds.length > 0) {
      if (reader.at === end) {
        type = this.#outerTypes.pop()!;
        end = this.#outerEnds.pop()!;
        continue;
      }
      const tag = reader.tag(end);
      // Only the content of a length-delimited value depends on its field. Go skips a field of the wrong wire type.
      const field = (tag & 7) === WireType.Bytes ? type.byNumber.get(tag >>> 3) : undefined;
      if (field === undefined) reader.skip(tag, end);
      else if (field.type !== "message") this.#checkDelimited(field, bytes, reader.length(end));
      else {
        const innerEnd = reader.length(end);
        this.#pushOuter(type, end);
        type = field.message!;
        end = innerEnd;
      }
    }
  }

  #pushOuter(type: MessageDescriptor, end: number): void {
    this.#outerTypes.push(type);
    this.#outerEnds.push(end);
    this.depth = Math.max(this.depth, this.#outerEnds.length + 1);
    if (this.depth > depthMax) throw new ProtoError(recursionTooDeep);
  }

  /** Reads a string, a bytes value or a packed list of varints, which ends at `end`. */
  #checkDelimited(field: FieldDescriptor, bytes: Uint8Array, end: number): void {
    const reader = this.#reader;
    if (field.type === "string") {
      if (reader.at < end && !isUtf8(bytes.subarray(reader.at, end))) throw new ProtoError(invalidUtf8);
    } else if (field.repeated && field.type !== "bytes") {
      while (reader.at < end) reader.varint(end);
    }
    reader.at = end;
  }
}

const validator = new MessageValidator();

/** Returns undefined if `bytes[start, end)` parses as `type`, and otherwise the error message of Go's parser. */
export function validate(
  type: MessageDescriptor,
  bytes: Uint8Array,
  start = 0,
  end = bytes.length,
): string | undefined {
  return validator.check(type, bytes, start, end);
}
