/** Downloads the database of a running etcd-ts or etcd member to a file, using Maintenance.Snapshot. */
import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import { decodeSnapshotResponse, encodeSnapshotRequest } from "../proto/index.js";
import type { GrpcClient } from "./grpc-client.js";

const digestBytes = 32;

/**
 * Writes and flushes `path`, which must not exist yet. Throws if the download does not match its digest, and then
 * leaves the partial file in place.
 */
export async function copyDatabase(client: GrpcClient, path: string): Promise<void> {
  const hash = createHash("sha256");
  const file = await open(path, "wx", 0o600);
  try {
    // The digest is the last 32 bytes of the stream and may span messages, so hold those bytes back.
    let held = Buffer.alloc(0);
    const request = encodeSnapshotRequest({});
    for await (const message of client.stream("/etcdserverpb.Maintenance/Snapshot", request)) {
      held = Buffer.concat([held, decodeSnapshotResponse(message).blob]);
      const content = held.subarray(0, Math.max(0, held.length - digestBytes));
      hash.update(content);
      await file.writeFile(content);
      held = held.subarray(content.length);
    }
    if (!held.equals(hash.digest())) throw new Error("the snapshot does not match its SHA-256 digest");
    await file.sync();
  } finally {
    await file.close();
  }
}
