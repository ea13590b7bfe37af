/** Maintenance.Snapshot: the database of a running member, of ours or of etcd's, into a file. */
import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import { decodeSnapshotResponse, encodeSnapshotRequest } from "../proto/index.js";
import type { GrpcClient } from "./grpc-client.js";

const digestBytes = 32;

/**
 * Writes and flushes `path`, which must not be there. Throws when what came is not what was sent; then the file is left
 * as far as it got.
 */
export async function copyDatabase(client: GrpcClient, path: string): Promise<void> {
  const hash = createHash("sha256");
  const file = await open(path, "wx", 0o600);
  try {
    // The digest comes at the end, in whatever pieces.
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
