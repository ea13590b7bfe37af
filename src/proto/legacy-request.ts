/**
 * Requests that etcd 3.5 and older wrote into the log for the v2 store, which is no more (etcd's legacyv2.go). Two kinds
 * still come along with an upgraded cluster: a member's attributes and the cluster's version.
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

/** Throws ProtoError. */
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

/** What it says is known by other means now, so that it may be dropped. */
export function isMembershipUpdate({ method, path }: LegacyRequest): boolean {
  const isMemberPath = path.includes("/members/");
  return method === "PUT" && path.endsWith(isMemberPath ? "/attributes" : "/version");
}
