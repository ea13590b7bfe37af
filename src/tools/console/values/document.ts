/** Parses and prints structured values. Numbers keep their exact digits, which JavaScript's numbers would round. */
import { randomBytes } from "node:crypto";
import { stringify } from "yaml";

export type Document = string | number | boolean | null | Document[] | { [name: string]: Document };

/** Maximum nesting of a document. Indentation makes the output grow with the square of it. */
export const depthMax = 64;

/** An exact number is held as a string that begins with this marker, which stored data cannot predict. */
const marker = `n${randomBytes(12).toString("hex")}`;
const markedNumber = new RegExp(`"?${marker}([-+.\\deE]+)"?`, "g");
const jsonToken = /"[^"\\]*(?:\\.[^"\\]*)*"|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?|[[\]{}]/g;

export function exactNumber(digits: string): Document {
  return String(Number(digits)) === digits ? Number(digits) : marker + digits;
}

export function isObject(document: Document | undefined): document is { [name: string]: Document } {
  return typeof document === "object" && document !== null && !Array.isArray(document);
}

/** Returns undefined unless the text is a JSON object or array of at most `depthMax` levels. */
export function parseJson(text: string): Document | undefined {
  if (!/^\s*[[{]/.test(text)) return undefined;
  let depth = 0;
  const protect = (token: string): string => {
    if (token === "]" || token === "}") depth--;
    else if (token === "[" || token === "{") depth++;
    else if (!token.startsWith('"')) return JSON.stringify(exactNumber(token));
    if (depth > depthMax) throw new RangeError("the document is nested too deeply");
    return token;
  };
  try {
    // Validate first: on an unterminated string, the search for tokens would take quadratic time.
    JSON.parse(text);
    return JSON.parse(text.replace(jsonToken, protect)) as Document;
  } catch {
    return undefined;
  }
}

export function printDocument(document: Document, view: "json" | "yaml"): string {
  const text =
    view === "json"
      ? `${JSON.stringify(document, null, 2)}\n`
      : stringify(document, { lineWidth: 0, aliasDuplicateObjects: false, indentSeq: false });
  return text.replace(markedNumber, "$1");
}
