/**
 * An etcd-ts extension of SnapshotResponse. Field 1000 of the stream's last message says whether the snapshot has every
 * write that was acknowledged before the call. It is sent only on request, so other clients get etcd's exact messages.
 */
import { FieldCursor } from "./field-cursor.js";

/** `Unknown` means that the field is absent, as in etcd's responses. */
export const SnapshotFreshness = { Unknown: 0, Current: 1, MaybeStale: 2 } as const;
export type SnapshotFreshness = (typeof SnapshotFreshness)[keyof typeof SnapshotFreshness];

export const snapshotFreshnessTag = 1000 << 3;

/** A SnapshotRequest with field 1000 set to true, which requests the freshness. etcd ignores the field. */
export const snapshotFreshnessRequest = Uint8Array.of(0xc0, 0x3e, 1);

export const staleSnapshotText =
  "the snapshot may be stale: the member could not confirm with a quorum that it has every acknowledged write";

/** Reads the field from an encoded SnapshotResponse. Throws ProtoError. */
export function readSnapshotFreshness(response: Uint8Array): SnapshotFreshness {
  const { Unknown, Current, MaybeStale } = SnapshotFreshness;
  const cursor = new FieldCursor();
  cursor.reset(response, 0, response.length);
  while (cursor.next())
    if (cursor.tag === snapshotFreshnessTag) return Number(cursor.int64Exact) === Current ? Current : MaybeStale;
  return Unknown;
}
