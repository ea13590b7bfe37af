/**
 * Parses YAML as go-yaml 2, etcd's parser, does. It accepts UTF-8, UTF-16 with a byte order mark, and all line breaks
 * of YAML 1.1. It reads only the first document and resolves plain scalars by Go's rules. Integers become bigints.
 */
import { createRequire } from "node:module";
import type * as Yaml from "yaml";
import { parseGoInteger, runeLength } from "../base/index.js";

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

/** The text before the first encoding error, and that error's message if there is one. */
type Decoded = readonly [text: string, defect?: string | undefined];

/** Matches a character outside YAML's printable set. */
const unprintable = /[^\t\n\r\x20-\x7e\x85\xa0-\ufffd\u{10000}-\u{10ffff}]/u;

/** Returns the text of a file. Throws YamlError for its earliest defect. */
function decode(bytes: Uint8Array): string {
  const file = Buffer.from(bytes);
  const mark = file.toString("hex", 0, 2);
  const [text, defect] = mark === "fffe" || mark === "feff" ? decodeUtf16(file) : decodeUtf8(file);
  if (unprintable.test(text)) throw new YamlError("control characters are not allowed");
  if (defect !== undefined) throw new YamlError(defect);
  return text;
}

/** Decodes a file that starts with a byte order mark. May modify `file`. */
function decodeUtf16(file: Buffer): Decoded {
  const isOdd = file.length % 2 === 1;
  const units = file.subarray(2, isOdd ? -1 : undefined);
  const text = (file[0] === 0xfe ? units.swap16() : units).toString("utf16le");
  const unpaired = text.search(/\p{Surrogate}/u);
  if (unpaired === -1) return [text, isOdd ? "incomplete UTF-16 character" : undefined];
  const before = text.slice(0, unpaired);
  if (text.charCodeAt(unpaired) >= 0xdc00) return [before, "unexpected low surrogate area"];
  return [before, unpaired === text.length - 1 ? "incomplete UTF-16 surrogate pair" : "expected low surrogate area"];
}

function decodeUtf8(file: Buffer): Decoded {
  let end = 0;
  while (end < file.length && runeLength(file, end) > 0) end += runeLength(file, end);
  return [file.toString("utf8", 0, end), end < file.length ? utf8Defect(file.subarray(end)) : undefined];
}

/** Returns why `bytes` do not start with a UTF-8 character. */
function utf8Defect(bytes: Buffer): string {
  const first = bytes[0]!;
  // The number of leading one bits announces the length.
  const length = Math.clz32(~(first << 24));
  if (length < 2 || length > 4) return "invalid leading UTF-8 octet";
  if (bytes.length < length) return "incomplete UTF-8 octet sequence";
  if (bytes.subarray(1, length).some((byte) => byte >> 6 !== 0b10)) return "invalid trailing UTF-8 octet";
  // The sequence has the right shape, so its value is wrong, and the first byte tells in which way.
  return first === 0xed || first >= 0xf4 ? "invalid Unicode character" : "invalid length of a UTF-8 sequence";
}
