/**
 * Parses YAML as go-yaml 2, etcd's parser, does. It accepts UTF-8, UTF-16 with a byte order mark, and all line breaks
 * of YAML 1.1. It reads only the first document and resolves plain scalars by Go's rules. Integers become bigints.
 */
import { createRequire } from "node:module";
import type * as Yaml from "yaml";
import { parseGoInteger } from "../base/index.js";

/** The input is not valid YAML. The message is go-yaml's, without its "yaml: " prefix. */
export class YamlError extends Error {
  override readonly name = "YamlError";
}

export interface YamlDocument {
  /** The document's contents, or null if the file is empty. A repeated key has its last value. */
  readonly root: unknown;
  /**
   * Returns the value of each occurrence of a top-level key. `key` must be lowercase and is matched case-insensitively.
   */
  readonly occurrences: (key: string) => readonly unknown[];
}

/** Reads the first document. Throws YamlError. */
export function readYaml(bytes: Uint8Array): YamlDocument {
  const text = decode(bytes)
    .replace(/\r\n?|[\u0085\u2028\u2029]/g, "\n")
    .replace(/^\ufeff/gm, "");
  // Loading the package takes 10 ms, so it is loaded only when there is a configuration file.
  const { isMap, isNode, LineCounter, parseDocument } = createRequire(import.meta.url)("yaml") as typeof Yaml;
  const lineCounter = new LineCounter();
  const document = parseDocument(text, {
    schema: "failsafe",
    customTags: scalarTags,
    merge: true,
    // The last duplicate key wins.
    uniqueKeys: false,
    prettyErrors: false,
    lineCounter,
    // At any other log level, a second document is an error.
    logLevel: "silent",
  });
  const [error] = document.errors;
  if (error !== undefined) throw new YamlError(`line ${lineCounter.linePos(error.pos[0]).line}: ${error.message}`);
  const pairs = isMap(document.contents) ? document.contents.items : [];
  const occurrences = (key: string): unknown[] =>
    pairs
      .filter((pair) => String(pair.key).toLowerCase() === key)
      .map(({ value }): unknown => (isNode(value) ? value.toJS(document) : null));
  return { root: document.toJS(), occurrences };
}

const scalarTags: Yaml.ScalarTag[] = [
  { tag: "tag:yaml.org,2002:null", default: true, test: /^(~|null|Null|NULL)?$/, resolve: () => null },
  {
    tag: "tag:yaml.org,2002:bool",
    default: true,
    test: /^([yY]|yes|Yes|YES|true|True|TRUE|on|On|ON|[nN]|no|No|NO|false|False|FALSE|off|Off|OFF)$/,
    resolve: (text) => /^(y|t|on$)/i.test(text),
  },
  { tag: "tag:yaml.org,2002:int", default: true, test: /^[-+.0-9]/, resolve: numberOrString },
  { tag: "tag:yaml.org,2002:float", resolve: numberOrString },
];

/** Resolves a plain scalar that starts like a number. Dates and base-60 numbers remain strings. */
function numberOrString(text: string): bigint | number | string {
  const plain = text.replaceAll("_", "");
  const integer = parseGoInteger(plain);
  if (integer !== undefined) return integer;
  if (!/^[-+]?(\.\d+|\d+(\.\d*)?)([eE][-+]?\d+)?$/.test(plain)) return text;
  const number = Number(plain);
  return Number.isInteger(number) ? BigInt(number) : number;
}

/** A decoded character and its encoded length in bytes. */
type Decoded = readonly [codePoint: number, width: number];

/** Decodes UTF-8 or UTF-16. Throws YamlError with go-yaml's message at the first invalid character. */
function decode(bytes: Uint8Array): string {
  const data = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const byteOrderMark = bytes.length < 2 ? 0 : data.getUint16(0);
  const isUtf16 = byteOrderMark === 0xfeff || byteOrderMark === 0xfffe;
  const characters: string[] = [];
  for (let at = isUtf16 ? 2 : 0; at < bytes.length;) {
    const [codePoint, width] = isUtf16 ? utf16At(data, at, byteOrderMark === 0xfffe) : utf8At(bytes, at);
    const character = String.fromCodePoint(codePoint);
    if (!/[\t\n\r\x20-\x7e\x85\xa0-\ufffd\u{10000}-\u{10ffff}]/u.test(character))
      throw new YamlError("control characters are not allowed");
    characters.push(character);
    at += width;
  }
  return characters.join("");
}

function utf16At(data: DataView, at: number, isLittleEndian: boolean): Decoded {
  if (at + 2 > data.byteLength) throw new YamlError("incomplete UTF-16 character");
  const unit = data.getUint16(at, isLittleEndian);
  if (unit >> 10 === 0x37) throw new YamlError("unexpected low surrogate area");
  if (unit >> 10 !== 0x36) return [unit, 2];
  if (at + 4 > data.byteLength) throw new YamlError("incomplete UTF-16 surrogate pair");
  const low = data.getUint16(at + 2, isLittleEndian);
  if (low >> 10 !== 0x37) throw new YamlError("expected low surrogate area");
  return [0x10000 + ((unit & 0x3ff) << 10) + (low & 0x3ff), 4];
}

/** The smallest code point of each UTF-8 sequence length, for detecting overlong encodings. */
const codePointMinByWidth = [0, 0, 0x80, 0x800, 0x10000] as const;

function utf8At(bytes: Uint8Array, at: number): Decoded {
  const lead = bytes[at]!;
  if (lead < 0x80) return [lead, 1];
  const width = lead >> 5 === 0b110 ? 2 : lead >> 4 === 0b1110 ? 3 : lead >> 3 === 0b11110 ? 4 : 0;
  if (width === 0) throw new YamlError("invalid leading UTF-8 octet");
  if (at + width > bytes.length) throw new YamlError("incomplete UTF-8 octet sequence");
  let codePoint = lead & (0x7f >> width);
  for (const octet of bytes.subarray(at + 1, at + width)) {
    if (octet >> 6 !== 0b10) throw new YamlError("invalid trailing UTF-8 octet");
    codePoint = (codePoint << 6) | (octet & 0x3f);
  }
  if (codePoint < codePointMinByWidth[width]!) throw new YamlError("invalid length of a UTF-8 sequence");
  if (codePoint >> 11 === 0x1b || codePoint > 0x10ffff) throw new YamlError("invalid Unicode character");
  return [codePoint, width];
}
