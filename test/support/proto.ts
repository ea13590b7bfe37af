/**
 * Encodes and decodes protobuf messages by name, using protobufjs and the .proto files in src/proto. It deliberately
 * avoids our own codecs, so that a bug in them cannot mask itself.
 *
 * The plain form of a message uses proto field names, decimal strings for 64-bit integers, base64 for bytes and numbers
 * for enums. A field is present in plain form exactly when it is present on the wire, even if it has its default value.
 */
import { readdirSync } from "node:fs";
import { basename, join, relative } from "node:path";
import protobuf from "protobufjs";
import { packageRoot } from "./package-root.js";

/** A JSON value. */
export type Json = null | boolean | number | string | readonly Json[] | JsonObject;

/** A JSON object: the plain form of a message. */
export interface JsonObject {
  readonly [name: string]: Json;
}

/** Type guard for lists. `Array.isArray` would narrow a read-only array to `any[]`. */
export const isJsonList = (value: Json | undefined): value is readonly Json[] => Array.isArray(value);

/** Type guard for objects, excluding lists and null. */
export const isJsonObject = (value: Json | undefined): value is JsonObject =>
  typeof value === "object" && value !== null && !Array.isArray(value);

const protoFiles = (dir: string): string[] =>
  readdirSync(dir, { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".proto"))
    .map((name) => join(dir, name));

const loadRoot = (): protobuf.Root => {
  const dir = join(packageRoot, "src", "proto");
  const files = protoFiles(dir);
  const root = new protobuf.Root();
  // Imports may use etcd's own paths ("etcd/api/mvccpb/kv.proto"). Matching by file name suffices, since all files are
  // loaded anyway.
  root.resolvePath = (_origin, target) => {
    if (files.includes(target)) return target;
    const here = files.find((file) => relative(dir, file) === target || basename(file) === basename(target));
    return here ?? null;
  };
  root.loadSync(files, { keepCase: true });
  root.resolveAll();
  return root;
};

let loaded: protobuf.Root | undefined;
const types = new Map<string, protobuf.Type>();

const typeOf = (name: string): protobuf.Type => {
  let type = types.get(name);
  if (type === undefined) types.set(name, (type = (loaded ??= loadRoot()).lookupType(name)));
  return type;
};

const longValueLength = 4096;

/**
 * Converts the message's own long fields from base64 to bytes. protobufjs does that in JavaScript, which blocks the event
 * loop, and with it the peer traffic that a test forwards.
 */
const withLongValuesDecoded = ({ fields }: protobuf.Type, plain: JsonObject): object =>
  Object.fromEntries(
    Object.entries(plain).map(([name, value]) => {
      const isLong = fields[name]?.type === "bytes" && typeof value === "string" && value.length > longValueLength;
      return [name, isLong ? Buffer.from(value, "base64") : value];
    }),
  );

/** Encodes a message given in plain form. Enums may also be given by name. */
export const encodeMessage = (name: string, plain: JsonObject): Buffer => {
  const type = typeOf(name);
  return Buffer.from(type.encode(type.fromObject(withLongValuesDecoded(type, plain))).finish());
};

/** A decoded message, and whether its encoding was canonical. */
export interface Decoded {
  readonly plain: JsonObject;
  /** False if the bytes contain unknown fields, or differ from the order and encoding that Go produces. */
  readonly canonical: boolean;
}

/** Decodes a message. Throws if the bytes are invalid. */
export const decodeMessage = (name: string, bytes: Uint8Array): Decoded => {
  const type = typeOf(name);
  const message = type.decode(bytes);
  const plain = type.toObject(message, { longs: String, bytes: String, enums: Number, oneofs: false });
  return {
    plain: plain as JsonObject,
    // Computed lazily, because few callers need it and it doubles the cost.
    get canonical() {
      return Buffer.from(type.encode(message).finish()).equals(bytes);
    },
  };
};

/** Returns the request and response type names of an RPC, such as ("etcdserverpb.KV", "Put"). */
export const rpcTypes = (service: string, method: string): { request: string; response: string } => {
  loaded ??= loadRoot();
  const found = loaded.lookupService(service).methods[method];
  if (found === undefined) throw new Error(`no rpc ${service}/${method}`);
  found.resolve();
  const strip = (name: string): string => name.replace(/^\./, "");
  if (!found.resolvedRequestType || !found.resolvedResponseType) throw new Error(`${method} is unresolved`);
  return {
    request: strip(found.resolvedRequestType.fullName),
    response: strip(found.resolvedResponseType.fullName),
  };
};

/** Encodes bytes, or a string as UTF-8, in the plain form of a bytes field. */
export const base64 = (bytes: Uint8Array | string): string => Buffer.from(bytes as string).toString("base64");
