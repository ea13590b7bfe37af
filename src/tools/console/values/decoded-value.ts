/**
 * Recognizes the format of a stored value, and renders it. Every view of a value goes through this class, which offers
 * no view that would expose a secret unless it was revealed.
 */
import { kubernetesMagic } from "../../kubernetes/index.js";
import type { ValuePage, View } from "../protocol.js";
import { isObject, parseJson, printDocument, type Document } from "./document.js";
import { decodeKubernetes } from "./kubernetes.js";
import { containsSecret, declaresCborSecret, declaresSecret, isSecretKey, masked } from "./secrets.js";
import { bufferOf, plainTextOf, spacedHex } from "./source.js";

/** Larger values are shown only as text or hexadecimal. */
const decodedBytesMax = 4 << 20;
const pageLengthMax = 100_000;
const pageLinesMax = 2000;
const hexPageBytes = 8192;
const hexLineBytes = 16;
const previewLength = 120;
/** The field `kind` of a protobuf envelope, by which a value that cannot be decoded is recognized. */
const secretKinds = ["\x12\x06Secret", "\x12\x0aSecretList"];

interface Format {
  readonly name: string;
  readonly views: readonly View[];
  readonly document?: Document;
  readonly note?: string | undefined;
  readonly isSecret: boolean;
}

function formatOf(bytes: Buffer, isWhollySecret: boolean): Format {
  const head = bytes.toString("latin1", 0, 256);
  const [, provider, keyName] = /^k8s:enc:(\w+:v\d+):([ -9;-~]*):/.exec(head) ?? [];
  if (provider !== undefined) {
    const note = `The API server encrypted this value with the provider ${provider} and the key "${keyName}".`;
    return { name: "Encrypted at rest", views: ["hex"], note, isSecret: false };
  }
  const isDecodable = bytes.length <= decodedBytesMax;
  if (head.startsWith(kubernetesMagic)) {
    const object = isDecodable ? decodeKubernetes(bytes) : undefined;
    const isSecret =
      isWhollySecret || (object ? containsSecret(object.document) : secretKinds.some((kind) => head.includes(kind)));
    if (object !== undefined) return { ...object, views: ["yaml", "json", "hex"], isSecret };
    const note = `This Kubernetes object is ${isDecodable ? "malformed" : "too large to decode"}.`;
    return { name: "Binary", views: ["hex", "text"], note, isSecret };
  }
  const text = plainTextOf(bytes);
  const document = text !== null && isDecodable ? parseJson(text) : undefined;
  if (document === undefined) {
    const isSecret = isWhollySecret || declaresSecret(text ?? bytes.toString("latin1"));
    return text === null
      ? { name: "Binary", views: ["hex", "text"], isSecret }
      : { name: "Text", views: ["text", "hex"], isSecret };
  }
  const isSecret = isWhollySecret || containsSecret(document);
  const { apiVersion, kind } = isObject(document) ? document : {};
  return typeof apiVersion === "string" && typeof kind === "string"
    ? { name: `${apiVersion} ${kind}`, views: ["yaml", "json", "text", "hex"], document, isSecret }
    : { name: "JSON", views: ["json", "yaml", "text", "hex"], document, isSecret };
}

export class DecodedValue {
  readonly format: string;
  readonly note: string | null;
  readonly isSecret: boolean;
  /** The available views, the most suitable first. */
  readonly views: readonly View[];
  readonly #bytes: Buffer;
  readonly #document: Document;
  /** The document without its managedFields, or null if it has none. */
  readonly #folded: Document;

  constructor(
    { key, value }: { readonly key: string; readonly value: Uint8Array },
    separator: string,
    isRevealed: boolean,
  ) {
    this.#bytes = bufferOf(value);
    const isWhollySecret = isSecretKey(key, separator) || declaresCborSecret(this.#bytes);
    const { name, note = null, isSecret, views, document = null } = formatOf(this.#bytes, isWhollySecret);
    const isMasked = isSecret && !isRevealed;
    this.format = name.slice(0, previewLength);
    this.note = note;
    this.isSecret = isSecret;
    this.views = isMasked ? views.filter((view) => view === "yaml" || view === "json") : views;
    this.#document = isMasked ? masked(document, isWhollySecret) : document;
    this.#folded = foldManagedFields(this.#document);
  }

  get hasManagedFields(): boolean {
    return this.#folded !== null;
  }

  /** Returns a short description, which has no contents of a secret. */
  preview(): string {
    if (this.isSecret) return `${this.format} (masked)`;
    if (this.format !== "Text" && this.format !== "JSON") return this.format;
    return this.#bytes.toString("utf8", 0, previewLength);
  }

  /** Returns the whole value in one of `views`. */
  render(view: View, fold = false): string {
    if (!this.views.includes(view)) throw new RangeError(`the value has no ${view} view`);
    if (view === "hex") return hexDump(this.#bytes, 0, this.#bytes.length);
    return view === "text" ? this.#bytes.toString() : printDocument((fold && this.#folded) || this.#document, view);
  }

  /** Returns the part of a view that starts at `offset`. */
  page(view: View, offset: number, fold = false): Pick<ValuePage, "content" | "firstLine" | "next"> {
    if (view === "hex" && this.views.includes(view)) {
      const end = offset + hexPageBytes;
      return { content: hexDump(this.#bytes, offset, end), firstLine: 1, next: end < this.#bytes.length ? end : null };
    }
    const text = this.render(view, fold);
    const lines = text.slice(offset, offset + pageLengthMax).split("\n");
    const isLast = offset + pageLengthMax >= text.length && lines.length <= pageLinesMax;
    // A page ends with a whole line if it has one, and otherwise with a whole character.
    const whole = lines.length > 1 ? `${lines.slice(0, -1).slice(0, pageLinesMax).join("\n")}\n` : undefined;
    const content = isLast ? text.slice(offset) : (whole ?? lines[0]!.replace(/[\ud800-\udbff]$/, ""));
    const firstLine = text.slice(0, offset).split("\n").length;
    return { content, firstLine, next: isLast ? null : offset + content.length };
  }
}

function foldManagedFields(document: Document): Document {
  if (!isObject(document)) return null;
  const { metadata } = document;
  if (!isObject(metadata) || !Array.isArray(metadata["managedFields"])) return null;
  return { ...document, metadata: { ...metadata, managedFields: "(folded)" } };
}

function hexDump(bytes: Buffer, start: number, end: number): string {
  let dump = "";
  for (let at = start; at < Math.min(end, bytes.length); at += hexLineBytes) {
    const line = bytes.subarray(at, at + hexLineBytes);
    const characters = line.toString("latin1").replace(/[^ -~]/g, ".");
    dump += `${at.toString(16).padStart(8, "0")}  ${spacedHex(line).padEnd(3 * hexLineBytes)} ${characters}\n`;
  }
  return dump;
}
