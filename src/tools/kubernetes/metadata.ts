/** Reads the metadata of a stored object. Built-in types are stored as protobuf, and custom resources as JSON. */
import { Parts } from "./wire.js";

export const kubernetesMagic = "k8s\0";

interface Metadata {
  readonly kind: string;
  /** Empty if the object has none. */
  readonly uid: string;
  /** Whether it has a deletionTimestamp. Kubernetes deletes such an object as soon as its finalizers have run. */
  readonly isTerminating: boolean;
  readonly ownerUids: readonly string[];
}

/** Field numbers in runtime.Unknown, TypeMeta, every object, ObjectMeta and OwnerReference. */
const field = { typeMeta: 1, raw: 2, kind: 2, metadata: 1, uid: 5, deletionTimestamp: 9, owners: 13, ownerUid: 4 };

const startsWith = (value: Uint8Array, text: string): boolean =>
  value[0] === text.charCodeAt(0) && String.fromCharCode(...value.subarray(0, text.length)) === text;

/** Returns whether the API server has encrypted the value. */
export const isEncrypted = (value: Uint8Array): boolean => startsWith(value, "k8s:enc:");

export const isTerminating = (value: Uint8Array): boolean => metadataOf(value)?.isTerminating === true;

/** Returns undefined unless the value is a readable Kubernetes object. */
export function metadataOf(value: Uint8Array): Metadata | undefined {
  const isJson = startsWith(value, "{");
  if (!isJson && !startsWith(value, kubernetesMagic)) return undefined;
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.length);
  try {
    return isJson ? fromJson(bytes) : fromProtobuf(bytes);
  } catch (error) {
    if (error instanceof RangeError || error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function fromProtobuf(bytes: Buffer): Metadata {
  const envelope = new Parts(bytes.subarray(kubernetesMagic.length));
  const metadata = new Parts(new Parts(envelope.bytes(field.raw)).bytes(field.metadata));
  return {
    kind: new Parts(envelope.bytes(field.typeMeta)).bytes(field.kind).toString(),
    uid: metadata.bytes(field.uid).toString(),
    isTerminating: metadata.bytes(field.deletionTimestamp).length > 0,
    ownerUids: metadata.all(field.owners).map((owner) => owner.bytes(field.ownerUid).toString()),
  };
}

const fieldsOf = (value: unknown): Record<string, unknown> => (typeof value === "object" ? { ...value } : {});
const stringOf = (value: unknown): string => (typeof value === "string" ? value : "");

function fromJson(bytes: Buffer): Metadata | undefined {
  if (!bytes.includes('"apiVersion"')) return undefined;
  const { apiVersion, kind, metadata } = fieldsOf(JSON.parse(bytes.toString()));
  if (typeof apiVersion !== "string" || typeof kind !== "string") return undefined;
  const { uid, deletionTimestamp, ownerReferences } = fieldsOf(metadata);
  const owners: unknown[] = Array.isArray(ownerReferences) ? ownerReferences : [];
  return {
    kind,
    uid: stringOf(uid),
    isTerminating: stringOf(deletionTimestamp) !== "",
    ownerUids: owners.map((owner) => stringOf(fieldsOf(owner)["uid"])),
  };
}
