/** The forms in which answers are printed: --write-out. */
import { goJsonString, quoteBytes } from "../../platform/base/index.js";
import { CommandError, ExitCode, print, tableText, textOf } from "../cli/index.js";
import type { FieldDescriptor, KeyValue, MessageDescriptor, ResponseHeader } from "../../proto/index.js";

const outputFormats = ["fields", "json", "protobuf", "simple", "table"] as const;
type OutputFormat = (typeof outputFormats)[number];

/** One answer; a form without an entry is refused. */
export interface Formatters {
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

  /** Lines that begin the `fields` of an answer. */
  header(header: ResponseHeader | undefined): string {
    const id = (value: bigint): string => (this.isHex ? value.toString(16) : String(value));
    const { clusterId = 0n, memberId = 0n, revision = 0, raftTerm = 0 } = header ?? {};
    const revisionLine = revision > 0 ? `"Revision" : ${revision}\n` : "";
    return `"ClusterID" : ${id(clusterId)}\n"MemberID" : ${id(memberId)}\n${revisionLine}"RaftTerm" : ${raftTerm}\n`;
  }

  /** A member's ID in `fields`. */
  memberId(id: bigint): string {
    return this.isHex ? id.toString(16) : String(id);
  }

  /** A lease's ID in `fields`. */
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

  /** A key and its value, a line each. */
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

/** As %016x prints a lease's ID, which may be negative. */
export function leaseText(id: bigint): string {
  return id < 0n ? `-${(-id).toString(16).padStart(15, "0")}` : id.toString(16).padStart(16, "0");
}

/** A message as Go's encoding/json writes the struct of it: names as declared, 64-bit numbers as numbers, no zeros. */
export function messageJson(descriptor: MessageDescriptor, message: object): string {
  return `{${fieldsJson(descriptor, message)}}`;
}

/** The same without its braces, for answers that have these fields among others. */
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

/** `json` and `protobuf` of an answer that is one message of the protocol. */
export function messageFormatters(
  descriptor: MessageDescriptor,
  message: object,
  bytes: Uint8Array,
): Pick<Formatters, "json" | "protobuf"> {
  return { json: () => `${messageJson(descriptor, message)}\n`, protobuf: () => bytes };
}
