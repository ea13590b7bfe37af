/**
 * A request as a list of fields, and its protobuf and JSON encodings. Unlike a decoded message, it can hold duplicates,
 * out-of-range numbers and invalid UTF-8.
 */
import type { FieldDescriptor, MessageDescriptor } from "../../../src/proto/index.js";

/** A value in both encodings. Each character of `json` stands for one byte. */
export interface Encoded {
  readonly wire: Buffer;
  readonly json: string;
}

export type Value = bigint | Buffer | Encoded | Fields;
/** One occurrence of a field. If it is overlong, its tag and its length or value each have a needless byte. */
export type Entry = readonly [field: FieldDescriptor, value: Value, encoding?: "overlong"];
export type Fields = readonly Entry[];

export const isFields = (value: Value | undefined): value is Fields => Array.isArray(value);

export function varint(value: bigint | number): Buffer {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, BigInt(value));
  for (; rest > 0x7fn; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80);
  return Buffer.of(...bytes, Number(rest));
}

function overlongVarint(value: bigint | number): Buffer {
  const shortest = varint(value);
  return shortest.length === 10 ? shortest : Buffer.of(...shortest.map((byte) => byte | 0x80), 0);
}

function wireOfEntry([{ number }, value, encoding]: Entry): Buffer[] {
  const encode = encoding === "overlong" ? overlongVarint : varint;
  if (typeof value === "bigint") return [encode(number * 8), encode(value)];
  const bytes = isFields(value) ? wireOf(value) : Buffer.isBuffer(value) ? value : value.wire;
  return [encode(number * 8 + 2), encode(bytes.length), bytes];
}

export const wireOf = (fields: Fields): Buffer => Buffer.concat(fields.flatMap(wireOfEntry));

function jsonOfValue([{ type }, value]: Entry): string {
  if (isFields(value)) return jsonOf(value);
  if (Buffer.isBuffer(value)) return JSON.stringify(value.toString(type === "bytes" ? "base64" : "latin1"));
  if (typeof value !== "bigint") return value.json;
  if (type === "bool" && (value === 0n || value === 1n)) return String(value === 1n);
  return type.includes("64") ? `"${value}"` : String(value);
}

/** Returns the JSON text, with one character per byte. A field that is not repeated may still occur twice. */
export function jsonOf(fields: Fields): string {
  const members = fields.flatMap((entry, at) => {
    const [field] = entry;
    if (!field.repeated) return `"${field.name}":${jsonOfValue(entry)}`;
    if (fields.findIndex(([other]) => other === field) < at) return [];
    const items = fields.filter(([other]) => other === field).map(jsonOfValue);
    return `"${field.name}":[${items.join()}]`;
  });
  return `{${members.join()}}`;
}

/** Field values by name, from which `fieldsOf` builds a message. */
export interface Plain {
  readonly [name: string]: bigint | string | Plain;
}

/** Builds a message. A repeated field gets one element. */
export function fieldsOf(type: MessageDescriptor, plain: Plain): Fields {
  return Object.entries(plain).map(([name, value]): Entry => {
    const field = type.byName.get(name)!;
    if (typeof value === "object") return [field, fieldsOf(field.message!, value)];
    return [field, typeof value === "string" ? Buffer.from(value) : value];
  });
}

/** Returns the values of a top-level field. */
export const valuesOf = (fields: Fields, name: string): Value[] =>
  fields.filter(([field]) => field.name === name).map(([, value]) => value);
