/** Prints responses in the output format selected by --write-out. */
import { goJsonString, quoteBytes } from "../../platform/base/index.js";
import { CommandError, ExitCode, print, tableText, textOf } from "../cli/index.js";
import { methods, type Method } from "../../proto/index.js";
import type { FieldDescriptor, KeyValue, MessageDescriptor, ResponseHeader } from "../../proto/index.js";

const outputFormats = ["fields", "json", "protobuf", "simple", "table"] as const;
type OutputFormat = (typeof outputFormats)[number];

/** Formatters for one response, by output format. Selecting a format that has no formatter is an error. */
interface Formatters {
  readonly simple?: (() => string) | undefined;
  readonly fields?: (() => string) | undefined;
  readonly json?: (() => string) | undefined;
  readonly protobuf?: (() => Uint8Array) | undefined;
  readonly table?: (() => Table) | undefined;
}

export interface Table {
  readonly titles: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

export class Display {
  readonly format: OutputFormat;
  readonly isHex: boolean;

  constructor(format: string, isHex: boolean) {
    const known = outputFormats.find((one) => one === format);
    if (known === undefined) throw new CommandError(ExitCode.BadFeature, "unsupported output format");
    this.format = known;
    this.isHex = isHex;
  }

  show(formatters: Formatters): void {
    if (this.format === "table" && formatters.table !== undefined) {
      const { titles, rows } = formatters.table();
      return print(tableText(titles, rows));
    }
    const formatter = this.format === "table" ? undefined : formatters[this.format];
    if (formatter === undefined)
      throw new CommandError(ExitCode.BadFeature, `${this.format} not supported as output format`);
    print(formatter());
  }

  /** Formats a response header for the "fields" format. */
  header(header: ResponseHeader | undefined): string {
    const id = (value: bigint): string => (this.isHex ? value.toString(16) : String(value));
    const { clusterId = 0n, memberId = 0n, revision = 0, raftTerm = 0 } = header ?? {};
    const revisionLine = revision > 0 ? `"Revision" : ${revision}\n` : "";
    return `"ClusterID" : ${id(clusterId)}\n"MemberID" : ${id(memberId)}\n${revisionLine}"RaftTerm" : ${raftTerm}\n`;
  }

  /** Formats a member ID for the "fields" format. */
  memberId(id: bigint): string {
    return this.isHex ? id.toString(16) : String(id);
  }

  /** Formats a lease ID for the "fields" format. */
  leaseId(id: bigint): string {
    return this.isHex ? leaseText(id) : String(id);
  }

  keyFields(prefix: string, kv: KeyValue): string {
    return (
      `"${prefix}Key" : ${quoteBytes(kv.key)}\n"${prefix}CreateRevision" : ${kv.createRevision}\n` +
      `"${prefix}ModRevision" : ${kv.modRevision}\n"${prefix}Version" : ${kv.version}\n` +
      `"${prefix}Value" : ${quoteBytes(kv.value)}\n"${prefix}Lease" : ${this.leaseId(kv.lease)}\n`
    );
  }

  /** Formats a key and its value, each on its own line. */
  keyLines(kv: KeyValue, isValueOnly = false): string {
    const render = (bytes: Uint8Array): string => (this.isHex ? hexText(bytes) : textOf(bytes));
    return `${isValueOnly ? "" : `${render(kv.key)}\n`}${render(kv.value)}\n`;
  }
}

function hexText(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
    .toString("hex")
    .replace(/../g, (two) => `\\x${two}`);
}

/** Formats a lease ID, which may be negative, like Go's %016x. */
export function leaseText(id: bigint): string {
  return id < 0n ? `-${(-id).toString(16).padStart(15, "0")}` : id.toString(16).padStart(16, "0");
}

/**
 * Encodes a message as Go's encoding/json encodes its struct: with the declared field names, 64-bit integers as JSON
 * numbers, and zero values omitted.
 */
export function messageJson(descriptor: MessageDescriptor, message: object): string {
  return `{${fieldsJson(descriptor, message)}}`;
}

/** Like `messageJson` but without the braces, for embedding the fields in another object. */
export function fieldsJson(descriptor: MessageDescriptor, message: object): string {
  const values = message as Readonly<Record<string, unknown>>;
  const parts: string[] = [];
  for (const field of descriptor.fields) {
    const value = values[field.jsonName];
    if (field.oneof !== undefined || isEmpty(value)) continue;
    const json = Array.isArray(value)
      ? `[${value.map((one) => valueJson(field, one)).join(",")}]`
      : valueJson(field, value);
    parts.push(`"${field.name}":${json}`);
  }
  return parts.join(",");
}

function isEmpty(value: unknown): boolean {
  if (value === undefined || value === 0 || value === 0n || value === "" || value === false) return true;
  return (Array.isArray(value) || value instanceof Uint8Array) && value.length === 0;
}

function valueJson(field: FieldDescriptor, value: unknown): string {
  if (field.type === "message") return messageJson(field.message!, value as object);
  if (value instanceof Uint8Array) return `"${base64(value)}"`;
  return typeof value === "string" ? goJsonString(value) : String(value);
}

export function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}

/** Returns the `json` and `protobuf` formatters for a response that is a single protobuf message. */
export function messageFormatters(
  descriptor: MessageDescriptor,
  message: object,
  bytes: Uint8Array,
): MessageFormatters {
  return { json: () => `${messageJson(descriptor, message)}\n`, protobuf: () => bytes };
}

export type MessageFormatters = Pick<Formatters, "json" | "protobuf">;

export interface Formatted<Response> {
  readonly response: Response;
  readonly formatters: MessageFormatters;
}

/** Returns a variant of `method` whose responses come with their `messageFormatters`. */
export function formatted<Request, Response extends object>(
  method: Method<Request, Response>,
): Method<Request, Formatted<Response>> {
  const descriptor = methods.find(({ path }) => path === method.path)!.response;
  const decode = (bytes: Uint8Array): Formatted<Response> => {
    const response = method.decode(bytes);
    return { response, formatters: messageFormatters(descriptor, response, bytes) };
  };
  return { ...method, decode };
}
