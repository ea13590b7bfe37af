/**
 * The canonical encoding of a message, which is the one that Go's encoders produce. Protobuf allows many encodings of
 * one value, and etcd's releases disagree on some: to etcd 3.6.17, an empty `range_end` that is written out means "no
 * end", and a field of the wrong wire type is fatal. etcd never meets them in a Raft entry, because it encodes each
 * request again.
 *
 * In a canonical message, at every depth:
 * - all fields are known, and those outside a oneof are in the order of their numbers;
 * - only a list's field occurs more than once, and a oneof has at most one member;
 * - no field outside a oneof or a list has its default value;
 * - each varint has its shortest form, and is within the range of its type.
 *
 * The input must be a well-formed proto3 message without packed lists, and with at most one oneof per type. The caller
 * must limit its depth, because both functions are recursive.
 *
 * Thread: any.
 */
import type { FieldDescriptor, FieldType, MessageDescriptor } from "./descriptor.js";
import type { FieldCursor } from "./field-cursor.js";
import { CursorStack } from "./txn-walk.js";
import { sizeDelimited, sizeVarint, sizeVarint64, WireType, writeBytes, writeVarint, writeVarint64 } from "./wire.js";

const cursors = new CursorStack();

const isDelimited = (type: FieldType): boolean => type === "bytes" || type === "string" || type === "message";

const tagOf = ({ number, type }: FieldDescriptor): number =>
  number * 8 + (isDelimited(type) ? WireType.Bytes : WireType.Varint);

/** Returns the field that a tag denotes. As in Go's parser, a field with the wrong wire type is unknown. */
function fieldOf(type: MessageDescriptor, tag: number): FieldDescriptor | undefined {
  const field = type.byNumber.get(tag >>> 3);
  return field !== undefined && tagOf(field) === tag ? field : undefined;
}

const omitsDefault = ({ oneof, repeated, type }: FieldDescriptor): boolean =>
  oneof === undefined && !repeated && type !== "message";

/** Returns whether `bytes[start, end)` is canonical. It allocates nothing, because it runs for every proposal. */
export function isCanonical(
  type: MessageDescriptor,
  bytes: Uint8Array,
  start: number,
  end: number,
  depth = 0,
): boolean {
  const cursor = cursors.at(depth);
  cursor.reset(bytes, start, end);
  let numberMin = 1;
  let hasOneof = false;
  for (let at = start; cursor.next(); at = cursor.position) {
    const field = fieldOf(type, cursor.tag);
    if (field === undefined) return false;
    // The encoders of etcd 3.6 and 3.7 put a oneof in different places.
    if (field.oneof === undefined ? field.number < numberMin : hasOneof) return false;
    if (field.oneof !== undefined) hasOneof = true;
    else numberMin = field.repeated ? field.number : field.number + 1;
    if (cursor.position - at !== sizeVarint(cursor.tag) + canonicalSizeOf(field, cursor)) return false;
    const { message } = field;
    if (message !== undefined && !isCanonical(message, bytes, cursor.start, cursor.end, depth + 1)) return false;
  }
  return true;
}

/** The size of a value that has no canonical encoding. It differs from the size of every encoded value. */
const notEncoded = 0;

/** Returns the size that the cursor's current value has in its shortest form. */
function canonicalSizeOf(field: FieldDescriptor, { start, end, low, high }: FieldCursor): number {
  const { type } = field;
  if (isDelimited(type)) return start === end && omitsDefault(field) ? notEncoded : sizeDelimited(end - start);
  if ((low | high) === 0) return omitsDefault(field) ? notEncoded : 1;
  if (type === "bool" && (low !== 1 || high !== 0)) return notEncoded;
  if (type === "uint32" && high !== 0) return notEncoded;
  if ((type === "int32" || type === "enum") && high !== low >> 31) return notEncoded;
  const bits = high === 0 ? 32 - Math.clz32(low) : 64 - Math.clz32(high);
  return Math.ceil(bits / 7);
}

/** Returns the canonical encoding of `bytes[start, end)`. Unlike the generated codecs, it keeps 64-bit values exact. */
export function canonicalize(
  type: MessageDescriptor,
  bytes: Uint8Array,
  start: number,
  end: number,
  depth = 0,
): Uint8Array {
  const message = new ParsedMessage(type);
  message.merge(bytes, start, end, depth);
  const encoded = new Uint8Array(message.measure());
  message.write(encoded, 0);
  return encoded;
}

/**
 * Size up to which an element of a list is encoded at once, because many parsed ones take too much memory. A larger one
 * stays parsed, so that it is not copied once for each level of nesting.
 */
const smallBytesMax = 1024;

type Scalar = bigint | Uint8Array;

/** Returns the cursor's current value, truncated to its type. */
function scalarOf(type: FieldType, cursor: FieldCursor): Scalar {
  if (isDelimited(type)) return cursor.bytes.subarray(cursor.start, cursor.end);
  if (type === "bool") return cursor.bool ? 1n : 0n;
  if (type === "uint32") return BigInt(cursor.low >>> 0);
  return type === "int32" || type === "enum" ? BigInt(cursor.low) : cursor.int64Exact;
}

/** The fields of a message that have to be encoded. */
class ParsedMessage {
  readonly #type: MessageDescriptor;
  readonly #values = new Map<FieldDescriptor, (Scalar | ParsedMessage)[]>();
  /** The member of the oneof that is set. */
  #oneof: FieldDescriptor | undefined;
  /** The result of `measure`. */
  #size = 0;

  constructor(type: MessageDescriptor) {
    this.#type = type;
  }

  /** Adds encoded fields. The last value of a scalar or a oneof wins, and the parts of a sub-message are merged. */
  merge(bytes: Uint8Array, start: number, end: number, depth: number): void {
    const cursor = cursors.at(depth);
    for (cursor.reset(bytes, start, end); cursor.next();) {
      const field = fieldOf(this.#type, cursor.tag);
      if (field === undefined) continue;
      if (field.oneof !== undefined) this.#select(field);
      if (field.message === undefined) this.#addScalar(field, scalarOf(field.type, cursor));
      else if (field.repeated && cursor.end - cursor.start <= smallBytesMax)
        this.#add(field, canonicalize(field.message, bytes, cursor.start, cursor.end, depth + 1));
      else this.#subMessage(field, field.message).merge(bytes, cursor.start, cursor.end, depth + 1);
    }
  }

  /** Returns the encoded size. Must precede `write`. */
  measure(): number {
    this.#size = 0;
    for (const [field, values] of this.#values) {
      for (const value of values) {
        this.#size += sizeVarint(tagOf(field));
        if (typeof value === "bigint") this.#size += sizeVarint64(value);
        else this.#size += sizeDelimited(value instanceof ParsedMessage ? value.measure() : value.length);
      }
    }
    return this.#size;
  }

  write(bytes: Uint8Array, at: number): number {
    for (const field of this.#type.fields) {
      for (const value of this.#values.get(field) ?? []) {
        at = writeVarint(tagOf(field), bytes, at);
        if (typeof value === "bigint") at = writeVarint64(value, bytes, at);
        else if (value instanceof ParsedMessage) at = value.write(bytes, writeVarint(value.#size, bytes, at));
        else at = writeBytes(value, bytes, at);
      }
    }
    return at;
  }

  #select(member: FieldDescriptor): void {
    if (this.#oneof !== undefined && this.#oneof !== member) this.#values.delete(this.#oneof);
    this.#oneof = member;
  }

  #addScalar(field: FieldDescriptor, value: Scalar): void {
    const isDefault = typeof value === "bigint" ? value === 0n : value.length === 0;
    if (isDefault && omitsDefault(field)) this.#values.delete(field);
    else this.#add(field, value);
  }

  /** Returns the message into which the next occurrence of `field` is merged. */
  #subMessage(field: FieldDescriptor, type: MessageDescriptor): ParsedMessage {
    const existing = field.repeated ? undefined : this.#values.get(field)?.[0];
    if (existing instanceof ParsedMessage) return existing;
    const message = new ParsedMessage(type);
    this.#add(field, message);
    return message;
  }

  #add(field: FieldDescriptor, value: Scalar | ParsedMessage): void {
    const list = field.repeated ? this.#values.get(field) : undefined;
    if (list === undefined) this.#values.set(field, [value]);
    else list.push(value);
  }
}
