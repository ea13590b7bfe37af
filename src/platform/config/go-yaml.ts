/**
 * Parses YAML as go-yaml 2, etcd's parser, does. It accepts UTF-8, UTF-16 with a byte order mark, and all line breaks
 * of YAML 1.1. It reads only the first document and resolves plain scalars by Go's rules. Integers become bigints.
 */
import { createRequire } from "node:module";
import type * as Yaml from "yaml";
import { encodingOf, parseGoInteger } from "../base/index.js";

/** The input is not valid YAML. The message lacks go-yaml's "yaml: " prefix. */
export class YamlError extends Error {
  override readonly name = "YamlError";
}

export interface YamlDocument {
  /** The document's contents, or null if the file is empty. A repeated key has its last value. */
  readonly root: unknown;
  /** The top-level keys and their values, including duplicates. */
  readonly entries: readonly (readonly [key: string, value: unknown])[];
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
  const entries = pairs.map(({ key, value }) => [String(key), isNode(value) ? value.toJS(document) : null] as const);
  return { root: document.toJS(), entries };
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

/** Matches a character outside YAML's printable set. */
const unprintable = /[^\t\n\r\x20-\x7e\x85\xa0-\ufffd\u{10000}-\u{10ffff}]/u;

/** Returns the text of a file. Throws YamlError. */
function decode(bytes: Uint8Array): string {
  const decoder = new TextDecoder(encodingOf(bytes), { fatal: true });
  let text: string;
  try {
    text = decoder.decode(bytes);
  } catch {
    throw new YamlError(`the file is not valid ${decoder.encoding.toUpperCase()}`);
  }
  if (unprintable.test(text)) throw new YamlError("control characters are not allowed");
  return text;
}
