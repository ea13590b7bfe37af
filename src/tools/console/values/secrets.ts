/**
 * Recognizes and masks secrets. Masking keeps only what is known to be harmless, because tools copy a Secret's data into
 * annotations, such as kubectl's last-applied-configuration.
 */
import { isObject, type Document } from "./document.js";

const mask = "••••••••";

/** Kubernetes stores Secrets under PREFIX/secrets/, so "/" delimits a segment whatever the separator is. */
export function isSecretKey(key: string, separator: string): boolean {
  return [key, key.replaceAll(separator, "/")].some((path) => path.split("/").includes("secrets"));
}

/**
 * Returns whether text, such as a YAML manifest or a string with JSON in it, names the kind Secret or SecretList at any
 * depth. The text is not parsed, so a mere reference to a Secret counts too.
 */
export function declaresSecret(text: string): boolean {
  return /kind[\\"']*\s*:\s*(?:[!&][!\w-]*\s+|[|>][-+]?\s+){0,3}[\\"']*Secret(?:List)?\b/.test(text);
}

/** The pair "kind" and "Secret" or "SecretList" in CBOR. The letters before them are the heads of byte or text strings. */
const cborSecretKind = /[Dd]kind(?:[Ff]Secret|[Jj]SecretList)/;

/** Returns whether CBOR anywhere in the value, even inside protobuf, names the kind Secret or SecretList. */
export const declaresCborSecret = (bytes: Buffer): boolean => cborSecretKind.test(bytes.toString("latin1"));

function isSecretObject(document: Document): boolean {
  // A reference to a Secret has the same kind, but no contents.
  return (
    isObject(document) &&
    (document["kind"] === "Secret" || document["kind"] === "SecretList") &&
    Object.keys(document).some((name) => /^(?:data|stringData|items|metadata|#\d+)$/.test(name))
  );
}

/** Returns whether the document is or contains a Secret. */
export function containsSecret(document: Document): boolean {
  if (typeof document === "string") return declaresSecret(document) && /\b(?:data|stringData)\b/.test(document);
  if (typeof document !== "object" || document === null) return false;
  return isSecretObject(document) || Object.values(document).some(containsSecret);
}

function mapValues(document: Document, map: (value: Document, name: string) => Document): Document {
  if (Array.isArray(document)) return document.map((item) => map(item, ""));
  if (!isObject(document)) return mask;
  return Object.fromEntries(Object.entries(document).map(([name, value]) => [name, map(value, name)]));
}

/** Keeps the names of the fields, and masks all values. */
const maskAll = (document: Document): Document => mapValues(document, maskAll);

function maskSecretObject(secret: Document): Document {
  return mapValues(secret, (value, name) => {
    if (["apiVersion", "kind", "type", "immutable"].includes(name)) return value;
    if (name !== "metadata") return maskAll(value);
    return mapValues(value, (field, fieldName) => (/^annotations$|^#/.test(fieldName) ? maskAll(field) : field));
  });
}

function maskSecretsIn(document: Document): Document {
  if (isSecretObject(document)) return maskSecretObject(document);
  return containsSecret(document) ? mapValues(document, maskSecretsIn) : document;
}

/** Masks the Secrets in a document or, if the secret cannot be located in it, all of its values. */
export function masked(document: Document, isWhollySecret: boolean): Document {
  return isWhollySecret && !isSecretObject(document) ? maskAll(document) : maskSecretsIn(document);
}
