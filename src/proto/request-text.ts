/**
 * Formats KV requests as they appear in etcd's log output: keys are shown, but values only by size. etcd formats puts
 * and value compares with one Go protobuf package and everything else with another, and the two quote bytes
 * differently.
 *
 * The input may be a truncated request, in which case the missing fields are omitted.
 */
import { isUtf8 } from "node:buffer";
import { runeLength } from "../platform/base/index.js";
import type { FieldDescriptor, MessageDescriptor } from "./descriptor.js";
import {
  CompareDescriptor,
  DeleteRangeRequestDescriptor,
  PutRequestDescriptor,
  RangeRequestDescriptor,
  RequestOpDescriptor,
  TxnRequestDescriptor,
} from "./gen/rpc.js";
import { validate } from "./validate.js";
import { ProtoError, WireReader } from "./wire.js";

/** Maximum depth of nested transactions that is printed. etcd rejects transactions at a far smaller depth. */
const txnDepthMax = 32;

const requests: Readonly<Record<string, MessageDescriptor>> = {
  "/etcdserverpb.KV/Range": RangeRequestDescriptor,
  "/etcdserverpb.KV/Put": PutRequestDescriptor,
  "/etcdserverpb.KV/DeleteRange": DeleteRangeRequestDescriptor,
  "/etcdserverpb.KV/Txn": TxnRequestDescriptor,
};
const rangeField = RequestOpDescriptor.byName.get("request_range")!.number;
const putField = RequestOpDescriptor.byName.get("request_put")!.number;
const txnField = RequestOpDescriptor.byName.get("request_txn")!.number;
const valueField = CompareDescriptor.byName.get("value")!.number;
const successField = TxnRequestDescriptor.byName.get("success")!.number;
const failureField = TxnRequestDescriptor.byName.get("failure")!.number;

/** One encoded protobuf field: the start and end offsets of its bytes, or its numeric value. */
interface WireField {
  readonly field: FieldDescriptor;
  readonly start: number;
  readonly end: number;
  readonly number: bigint;
}

/**
 * Returns whether the request fails to parse. Always false for truncated requests and for methods that are not
 * formatted.
 */
export function isMalformed(path: string, request: Uint8Array, length: number): boolean {
  const descriptor = requests[path];
  if (descriptor === undefined || request.length < length) return false;
  return validate(descriptor, request, 0, length) !== undefined;
}

/**
 * Formats a request of `length` bytes, of which `request` may hold only a prefix. Returns "" for methods other than
 * Range, Put, DeleteRange and Txn.
 */
export function requestText(path: string, request: Uint8Array, length: number): string {
  const descriptor = requests[path];
  if (descriptor === undefined) return "";
  if (descriptor === TxnRequestDescriptor) return txnText(request, 0, length, 0);
  if (descriptor === PutRequestDescriptor) return redactedText(descriptor, request, 0, length);
  return messageText(descriptor, request, 0, length);
}

/** Maximum number of request bytes that are formatted for the apply thread's log lines. */
const loggedBytesMax = 4 << 10;

/** Formats the KV request in `bytes[start, end)` for the apply thread's log lines, truncating a large one. */
export function loggedRequest(path: string, bytes: Uint8Array, start: number, end: number): string {
  return requestText(path, bytes.subarray(start, Math.min(end, start + loggedBytesMax)), end - start);
}

/**
 * Returns the total size of the operations in a transaction's executed branch, or the whole length if the request is
 * truncated.
 */
export function txnOpBytes(request: Uint8Array, length: number, succeeded: boolean): number {
  if (request.length < length) return length;
  const branch = succeeded ? successField : failureField;
  return wireFields(TxnRequestDescriptor, request, 0, length)
    .filter(({ field }) => field.number === branch)
    .reduce((sum, { start, end }) => sum + end - start, 0);
}

/**
 * Returns whether both branches of a transaction contain only ranges, and whether the executed branch contains a put.
 * For a truncated request, only the available part is considered.
 */
export function txnKinds(
  request: Uint8Array,
  length: number,
  succeeded: boolean,
): { isReadonly: boolean; hasPut: boolean } {
  const branch = succeeded ? successField : failureField;
  const kinds = { isReadonly: true, hasPut: false };
  for (const { field, start, end } of wireFields(TxnRequestDescriptor, request, 0, length)) {
    if (field.number !== successField && field.number !== failureField) continue;
    const [op] = setFields(RequestOpDescriptor, request, start, end);
    kinds.isReadonly &&= op?.field.number === rangeField;
    kinds.hasPut ||= field.number === branch && op?.field.number === putField;
  }
  return kinds;
}

/** Returns the known fields in wire order, stopping where the input is truncated or malformed. */
function wireFields(descriptor: MessageDescriptor, bytes: Uint8Array, start: number, end: number): WireField[] {
  const found: WireField[] = [];
  const reader = new WireReader(bytes, start);
  try {
    while (reader.at < Math.min(end, bytes.length)) {
      const tag = reader.tag(end);
      const field = descriptor.byNumber.get(tag >>> 3);
      const isSpan = field?.type === "bytes" || field?.type === "message";
      if (field === undefined || (tag & 7) !== (isSpan ? 2 : 0)) {
        reader.skip(tag, end);
      } else if (isSpan) {
        const stop = reader.span(end);
        found.push({ field, start: reader.spanStart, end: stop, number: 0n });
      } else {
        found.push({ field, start: 0, end: 0, number: reader.int64(end) });
      }
    }
  } catch (error) {
    if (!(error instanceof ProtoError)) throw error;
  }
  return found;
}

/** Returns the fields that are set, sorted by number. The last occurrence of a field, or of a oneof, wins. */
export function setFields(descriptor: MessageDescriptor, bytes: Uint8Array, start: number, end: number): WireField[] {
  const last = new Map<string, WireField>();
  for (const wireField of wireFields(descriptor, bytes, start, end))
    last.set(wireField.field.oneof ?? wireField.field.name, wireField);
  const isSet = ({ field, number, start, end }: WireField): boolean =>
    field.oneof !== undefined || number !== 0n || end > start;
  return [...last.values()].filter(isSet).toSorted((a, b) => a.field.number - b.field.number);
}

function scalarText({ field, number }: WireField): string {
  if (field.type === "bool") return "true";
  return field.enum?.byNumber.get(Number(number)) ?? String(number);
}

/** Formats a message on one line, as Go's prototext does. */
function messageText(descriptor: MessageDescriptor, bytes: Uint8Array, start: number, end: number): string {
  const texts = setFields(descriptor, bytes, start, end).map((wireField) => {
    const { field } = wireField;
    if (field.message) return `${field.name}:{${messageText(field.message, bytes, wireField.start, wireField.end)}}`;
    if (field.type === "bytes") return `${field.name}:"${quoted(bytes.subarray(wireField.start, wireField.end))}"`;
    return `${field.name}:${scalarText(wireField)}`;
  });
  return texts.join(" ");
}

/**
 * Formats a put or a value compare as etcd logs it: `value_size` replaces the value, and a space follows each field.
 */
function redactedText(descriptor: MessageDescriptor, bytes: Uint8Array, start: number, end: number): string {
  const texts = setFields(descriptor, bytes, start, end).map((wireField) => {
    const { field } = wireField;
    const size = wireField.end - wireField.start;
    if (field.name === "value") return size === 0 ? "" : `value_size:${size} `;
    if (field.type === "bytes")
      return `${field.name}:"${octalQuoted(bytes.subarray(wireField.start, wireField.end))}" `;
    return `${field.name}:${scalarText(wireField)} `;
  });
  return texts.join("");
}

function txnText(bytes: Uint8Array, start: number, end: number, depth: number): string {
  const compares: string[] = [];
  const branches: { success: string[]; failure: string[] } = { success: [], failure: [] };
  for (const wireField of wireFields(TxnRequestDescriptor, bytes, start, end)) {
    if (wireField.field.number === successField) branches.success.push(opText(bytes, wireField, depth));
    else if (wireField.field.number === failureField) branches.failure.push(opText(bytes, wireField, depth));
    else compares.push(compareText(bytes, wireField));
  }
  const { success, failure } = branches;
  return `compare:<${compares.join(" ")}> success:<${success.join(" ")}> failure:<${failure.join(" ")}>`;
}

function compareText(bytes: Uint8Array, { start, end }: WireField): string {
  const hasValue = setFields(CompareDescriptor, bytes, start, end).some(({ field }) => field.number === valueField);
  return (hasValue ? redactedText : messageText)(CompareDescriptor, bytes, start, end);
}

function opText(bytes: Uint8Array, { start, end }: WireField, depth: number): string {
  const [op] = setFields(RequestOpDescriptor, bytes, start, end);
  if (op?.field.number === putField)
    return `request_put:<${redactedText(PutRequestDescriptor, bytes, op.start, op.end)}>`;
  if (op?.field.number !== txnField) return messageText(RequestOpDescriptor, bytes, start, end);
  return `request_txn:<${depth < txnDepthMax ? txnText(bytes, op.start, op.end, depth + 1) : "…"}>`;
}

const shortEscapes: Readonly<Record<string, string>> = {
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  '"': '\\"',
  "\\": "\\\\",
};
const hex = (code: number, digits: number): string => code.toString(16).padStart(digits, "0");

/** Escapes bytes as Go's prototext does. Bytes that are not valid UTF-8 become \xNN. */
function quoted(bytes: Uint8Array): string {
  if (isUtf8(bytes)) return escaped(Buffer.from(bytes).toString());
  let text = "";
  for (let at = 0; at < bytes.length;) {
    const length = runeLength(bytes, at);
    if (length === 0) text += `\\x${hex(bytes[at]!, 2)}`;
    else text += escaped(Buffer.from(bytes.subarray(at, at + length)).toString());
    at += Math.max(length, 1);
  }
  return text;
}

function escaped(text: string): string {
  // eslint-disable-next-line no-control-regex
  return text.replace(/[\x00-\x1f"\\\x7f-\x9f]/g, (character) => {
    const code = character.charCodeAt(0);
    return shortEscapes[character] ?? (code < 0x80 ? `\\x${hex(code, 2)}` : `\\u${hex(code, 4)}`);
  });
}

/** Escapes bytes as Go's older protobuf package does: anything but printable ASCII becomes octal. */
function octalQuoted(bytes: Uint8Array): string {
  return Buffer.from(bytes)
    .toString("latin1")
    .replace(/[^\x20-\x7e]|["\\]/g, (character) => {
      return shortEscapes[character] ?? `\\${character.charCodeAt(0).toString(8).padStart(3, "0")}`;
    });
}
