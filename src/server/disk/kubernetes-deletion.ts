/**
 * Recognizes the writes by which Kubernetes deletes an object with finalizers or a grace period. It first sets the
 * object's `metadata.deletionTimestamp`, and may update the object again before it deletes the key.
 */
import { hasPrefix } from "../../platform/base/index.js";
import { FieldCursor, ProtoError, WireType, type TxnRequest } from "../../proto/index.js";

const protobufMagic = Buffer.from("k8s\0");
const encryptedMagic = Buffer.from("k8s:enc:");
/** Field numbers from the envelope to the timestamp: Unknown.raw, the object's metadata, and its deletionTimestamp. */
const timestampPath = [2, 1, 9];

/** Returns whether a transaction updates an existing object that is being deleted, or is encrypted and so might be. */
export function isKubernetesDeletion({ compare, success, failure }: TxnRequest): boolean {
  const [guard, request] = [compare[0]?.targetUnion, success[0]?.request];
  if (guard?.case !== "modRevision" || guard.value <= 0 || request?.case !== "requestPut") return false;
  if (success.length > 1 || failure.some((op) => op.request?.case !== "requestRange")) return false;
  const { value } = request.value;
  if (hasPrefix(value, 0, value.length, encryptedMagic)) return true;
  if (hasPrefix(value, 0, value.length, protobufMagic)) return hasTimestampField(value);
  // Custom resources are stored as JSON.
  return Buffer.from(value.buffer, value.byteOffset, value.length).includes('"deletionTimestamp":"');
}

function hasTimestampField(value: Uint8Array): boolean {
  const cursor = new FieldCursor();
  cursor.reset(value, protobufMagic.length, value.length);
  try {
    for (const field of timestampPath) {
      do if (!cursor.next()) return false;
      while (cursor.tag !== ((field << 3) | WireType.Bytes));
      cursor.reset(value, cursor.start, cursor.end);
    }
    return true;
  } catch (error) {
    if (error instanceof ProtoError) return false;
    throw error;
  }
}
