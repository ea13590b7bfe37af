/**
 * Reads the v2 store requests that etcd 3.5 and older wrote to the Raft log (etcd's legacyv2.go). The v2 store no
 * longer exists, but etcd 3.5 uses it for member attributes and the cluster version, and with --enable-v2 for the
 * requests of v2 clients.
 */
import { FieldCursor } from "./field-cursor.js";

const idTag = 0x08;
const methodTag = 0x12;
const pathTag = 0x1a;

export interface LegacyRequest {
  readonly id: bigint;
  readonly method: string;
  readonly path: string;
}

/** Decodes the v2 request in `bytes[start, end)`. Throws ProtoError. */
export function readLegacyRequest(bytes: Uint8Array, start: number, end: number): LegacyRequest {
  const cursor = new FieldCursor();
  cursor.reset(bytes, start, end);
  const textOf = (): string => Buffer.from(bytes.subarray(cursor.start, cursor.end)).toString();
  let id = 0n;
  let method = "";
  let path = "";
  while (cursor.next()) {
    if (cursor.tag === idTag) id = BigInt.asUintN(64, cursor.int64Exact);
    else if (cursor.tag === methodTag) method = textOf();
    else if (cursor.tag === pathTag) path = textOf();
  }
  return { id, method, path };
}

/**
 * Returns whether the request updates member attributes or the cluster version. These can be dropped, because the same
 * information is now recorded by other means.
 */
export function isMembershipUpdate({ method, path }: LegacyRequest): boolean {
  return method === "PUT" && /^\/0\/(?:version|members\/[^/]+\/attributes)$/.test(path);
}
