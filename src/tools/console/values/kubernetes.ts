/**
 * Decodes the protobuf form in which Kubernetes stores its built-in types, into the JSON form that kubectl shows. A
 * field that the schema lacks appears under its number, as "#7".
 */
import { kubernetesMagic, Parts, wireFields, type WireField } from "../../kubernetes/index.js";
import { depthMax, exactNumber, parseJson, type Document } from "./document.js";
import { groupPackages, messages } from "./gen/kubernetes-schema.js";
import { plainTextOf } from "./source.js";

interface SchemaField {
  /** Empty if the fields of this one are inlined into its parent. */
  readonly name: string;
  readonly type: string;
  readonly shape: "single" | "list" | "map";
  /** Whether the JSON form leaves out a zero value. */
  readonly omitsZero: boolean;
}

const empty = Buffer.alloc(0);
const schemas = new Map<string, ReadonlyMap<number, SchemaField>>();

/** Parses a message's entry in the schema, whose format scripts/console/generate-kubernetes-schema.ts describes. */
function schemaOf(type: string): ReadonlyMap<number, SchemaField> {
  if (!Object.hasOwn(messages, type)) return new Map();
  if (!schemas.has(type)) {
    const fields = [...messages[type]!.matchAll(/(\d+):([^:?]*)(\??):(\[\]|\{\})?(\S+)/g)].map(
      ([, number, name = "", optional, container, fieldType = ""]) => {
        const shape = container === undefined ? "single" : container === "[]" ? "list" : "map";
        return [Number(number), { name, type: fieldType, shape, omitsZero: optional === "?" }] as const;
      },
    );
    schemas.set(type, new Map(fields));
  }
  return schemas.get(type)!;
}

function timeOf(parts: Parts, hasMicroseconds: boolean): Document {
  if (parts.isEmpty) return null;
  const microseconds = String(Math.floor(parts.integer(2) / 1000)).padStart(6, "0");
  return new Date(1000 * parts.integer(1)).toISOString().replace(".000", hasMicroseconds ? `.${microseconds}` : "");
}

function embeddedJson(parts: Parts): Document {
  const raw = parts.bytes(1);
  return raw.length === 0 ? null : (parseJson(raw.toString()) ?? plainTextOf(raw) ?? raw.toString("base64"));
}

/** The types that have their own JSON form. */
const specialTypes: Readonly<Record<string, (parts: Parts) => Document>> = {
  "meta.v1.Time": (parts) => timeOf(parts, false),
  "meta.v1.MicroTime": (parts) => timeOf(parts, true),
  "meta.v1.FieldsV1": embeddedJson,
  "runtime.RawExtension": embeddedJson,
  "resource.Quantity": (parts) => parts.bytes(1).toString(),
  "intstr.IntOrString": (parts) => (parts.integer(1) === 0 ? parts.integer(2) : parts.bytes(3).toString()),
};

function decodeValue(type: string, value: WireField["value"], depth: number): Document {
  if (typeof value === "bigint") return type === "bool" ? value !== 0n : exactNumber(value.toString());
  if (type === "string") return value.toString();
  if (type === "bytes") return value.toString("base64");
  if (Object.hasOwn(specialTypes, type)) return specialTypes[type]!(new Parts(value));
  if (Object.hasOwn(messages, type)) return decodeMessage(type, value, depth + 1);
  return plainTextOf(value)?.match(/^[^\t\n\r].*$|^$/s)?.[0] ?? guessMessage(value, depth + 1);
}

function guessMessage(bytes: Buffer, depth: number): Document {
  try {
    return decodeMessage("", bytes, depth);
  } catch {
    return plainTextOf(bytes) ?? bytes.toString("base64");
  }
}

function decodeMessage(type: string, bytes: Buffer, depth: number): Document {
  if (depth > depthMax) throw new RangeError("the message is nested too deeply");
  const schema = schemaOf(type);
  const occurrences = new Map<number, WireField["value"][]>();
  for (const { number, value } of wireFields(bytes)) {
    if (!occurrences.has(number)) occurrences.set(number, []);
    occurrences.get(number)!.push(value);
  }
  // A named list type in Go is a message with one unnamed field.
  const wrapped = schema.get(1);
  if (wrapped?.name === "" && wrapped.shape === "list") return decodeField(wrapped, occurrences.get(1) ?? [], depth);
  const entries = [...occurrences].flatMap(([number, values]): [string, Document][] => {
    const shape = values.length > 1 ? "list" : "single";
    const field = schema.get(number) ?? { name: `#${number}`, type: "", shape, omitsZero: false };
    const value = decodeField(field, values, depth);
    if (field.name === "") return Object.entries(value ?? {});
    return value === null || (field.omitsZero && !value) ? [] : [[field.name, value]];
  });
  return Object.fromEntries(entries);
}

function decodeField({ type, shape }: SchemaField, values: readonly WireField["value"][], depth: number): Document {
  if (shape === "single") return decodeValue(type, values.at(-1)!, depth);
  if (shape === "list") return values.map((value) => decodeValue(type, value, depth));
  const pairs = values.map((value) => new Parts(typeof value === "bigint" ? empty : value));
  return Object.fromEntries(
    pairs.map((pair) => [pair.bytes(1).toString(), decodeValue(type, pair.get(2) ?? empty, depth)]),
  );
}

/** Returns undefined if the value is malformed. */
export function decodeKubernetes(
  bytes: Buffer,
): { name: string; document: Document; note: string | undefined } | undefined {
  try {
    const envelope = new Parts(bytes.subarray(kubernetesMagic.length));
    const typeMeta = new Parts(envelope.bytes(1));
    const [apiVersion, kind] = [typeMeta.bytes(1).toString(), typeMeta.bytes(2).toString()];
    const [version, group = ""] = apiVersion.split("/").reverse();
    const type = `${groupPackages[group]}.${version}.${kind}`;
    const note = Object.hasOwn(messages, type)
      ? undefined
      : "This type is not built in, so its fields are shown by number.";
    const fields = Object.entries(decodeMessage(type, envelope.bytes(2), 0) ?? {});
    const document = Object.fromEntries([["apiVersion", apiVersion], ["kind", kind], ...fields]) as Document;
    return { name: `${apiVersion} ${kind}`, document, note };
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}
