/**
 * Interprets the JSON values of an import as key-value pairs. Accepted: the records of `export`, the output of
 * `get -w json`, the records of `consul kv export`, and bare `{"key", "value"}` objects.
 * Invariant: a record whose encoding is in doubt is rejected, never guessed.
 */
import { isUtf8 } from "node:buffer";
import { ExportMarker, ExportTally } from "./export-markers.js";
import { InputError, type JsonValue } from "./json-values.js";

export const encodings = ["auto", "base64", "text"] as const;
export type Encoding = (typeof encodings)[number];

export interface Pair {
  readonly key: Buffer;
  readonly value: Buffer;
}

interface InputPair extends Pair {
  readonly hadLease: boolean;
}

type JsonObject = Readonly<Record<string, unknown>>;

const knownFields = new Set([
  "key",
  "value",
  "flags",
  "create_revision",
  "mod_revision",
  "version",
  "lease",
  ExportMarker.Start,
  ExportMarker.Count,
]);

/** Only etcd writes this field, so key and value are known to be base64. */
const isFromEtcd = (record: JsonObject): boolean => "mod_revision" in record;

const plainTextHint = "use --encoding=text for plain text";
const encodingHint = `${plainTextHint}, or --encoding=base64 for base64`;

const isObject = (value: unknown): value is JsonObject =>
  typeof value === "object" && value !== null && !Array.isArray(value);

const isSet = (value: unknown): boolean => value !== undefined && value !== null && value !== 0 && value !== "0";

/** Returns whether the bytes are UTF-8 without control characters, other than tabs and line ends. */
const isText = (bytes: Buffer): boolean => isUtf8(bytes) && !/[^\P{Cc}\t\r\n]/u.test(bytes.toString());

export class RecordReader {
  readonly #encoding: Encoding;
  readonly #allowsPartial: boolean;
  readonly #tally = new ExportTally();
  #line = 0;
  #flaggedCount = 0;
  #isPartial = false;
  #recordCount = 0;
  #hasValues = false;

  constructor(encoding: Encoding, allowsPartial = false) {
    this.#allowsPartial = allowsPartial;
    this.#encoding = encoding;
  }

  /** Describes what the input had that an import does not preserve. */
  get warnings(): readonly string[] {
    return [
      this.#flaggedCount > 0 && `${this.#flaggedCount} keys have Consul flags, which are not imported`,
      ...this.#omissions,
    ].filter((warning) => warning !== false);
  }

  /** Describes the signs that keys or values are missing from the input. */
  get #omissions(): readonly string[] {
    // An export omits only the values that are empty.
    const lacksValues = this.#recordCount > 0 && !this.#hasValues && !this.#tally.hasMarkers;
    return [
      this.#tally.problem !== null && this.#tally.problem,
      this.#isPartial && 'the input is an incomplete result of get ("more": true)',
      lacksValues && "no record has a value, as with --keys-only, so the import sets all values to empty",
    ].filter((omission) => omission !== false);
  }

  /** Called at the end of the input. Throws InputError if keys or values are missing from it. */
  end(): void {
    const [omission] = this.#omissions;
    if (omission !== undefined && !this.#allowsPartial)
      throw new InputError(`${omission}; to import it anyway, pass --allow-partial`);
  }

  /** Throws InputError. */
  pairsOf({ value, line }: JsonValue): readonly InputPair[] {
    this.#line = line;
    if (isObject(value) && ExportMarker.Failed in value) {
      this.#tally.add(value);
      return this.#allowsPartial ? [] : this.#reject(this.#tally.problem!);
    }
    if (!isObject(value) || !("header" in value || "kvs" in value)) return [this.#pairOf(value)];
    const { kvs = [], more, count } = value;
    if (!Array.isArray(kvs) || Object.keys(value).some((name) => !["header", "kvs", "more", "count"].includes(name)))
      return this.#reject("this is not the output of get -w json");
    if (kvs.length === 0 && isSet(count)) this.#reject("this result of get has a count, but no keys");
    if (kvs.length > 0 && kvs.every((kv) => isObject(kv) && !("value" in kv)))
      this.#reject("this result of get has no values, as with --keys-only; use export to copy keys with empty values");
    this.#isPartial ||= more === true;
    return kvs.map((kv) => this.#pairOf(kv));
  }

  #pairOf(record: unknown): InputPair {
    if (!isObject(record)) return this.#reject('expected an object with "key" and "value"');
    return { ...this.#decode(record), hadLease: isSet(record["lease"]) };
  }

  #decode(record: JsonObject): Pair {
    this.#tally.add(record);
    const unknown = Object.keys(record).find((name) => !knownFields.has(name));
    if (unknown !== undefined) this.#reject(`unknown field ${JSON.stringify(unknown)}; expected "key" and "value"`);
    const { key, value = "" } = record;
    if (typeof key !== "string" || key === "") return this.#reject('"key" must be a non-empty string');
    if (typeof value !== "string") return this.#reject('"value" must be a string');
    if (isSet(record["flags"])) this.#flaggedCount++;
    this.#recordCount++;
    this.#hasValues ||= "value" in record;
    if (this.#encoding === "text" && isFromEtcd(record))
      this.#reject("--encoding=text does not apply to the output of export or get, whose keys and values are base64");
    if (this.#encoding === "text") return { key: this.#text("key", key), value: this.#text("value", value) };
    // Consul encodes only the value.
    if ("flags" in record) return { key: this.#text("key", key), value: this.#base64("value", value) };
    const remedy = isFromEtcd(record) ? "encode it, as in the other records" : plainTextHint;
    const pair = { key: this.#base64("key", key, remedy), value: this.#base64("value", value, remedy) };
    if (this.#encoding === "auto" && !isFromEtcd(record)) this.#requireText(pair);
    return pair;
  }

  /** Words such as "name" and "true" are valid base64 by accident, but then decode to binary data. */
  #requireText(pair: Pair): void {
    for (const field of ["key", "value"] as const)
      if (!isText(pair[field])) this.#reject(`"${field}" could be plain text or base64; ${encodingHint}`);
  }

  #base64(field: string, text: string, remedy = plainTextHint): Buffer {
    // Node's decoder skips invalid characters, so the result is checked by encoding it again.
    const bytes = Buffer.from(text, "base64");
    if (bytes.toString("base64") !== text) this.#reject(`"${field}" is not base64; ${remedy}`);
    return bytes;
  }

  #text(field: string, text: string): Buffer {
    if (/\p{Surrogate}/u.test(text)) this.#reject(`"${field}" is not valid Unicode`);
    return Buffer.from(text);
  }

  #reject(reason: string): never {
    throw new InputError(`line ${this.#line}: ${reason}`);
  }
}
