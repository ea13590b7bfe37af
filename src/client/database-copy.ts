/** Downloads the database of a running etcd-ts or etcd member to a file, using Maintenance.Snapshot. */
import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import { maintenanceRpc } from "../proto/index.js";
import { SnapshotDigest } from "./core/index.js";
import type { GrpcClient } from "./grpc-client.js";

/**
 * Writes and flushes `path`, which must not exist yet. Throws if the download does not match its digest, and then
 * leaves the partial file in place.
 */
export async function copyDatabase(client: GrpcClient, path: string): Promise<void> {
  const digest = new SnapshotDigest(createHash);
  const file = await open(path, "wx", 0o600);
  try {
    const { Snapshot } = maintenanceRpc;
    for await (const message of client.stream(Snapshot.path, Snapshot.encode({})))
      await file.writeFile(digest.update(Snapshot.decode(message).blob));
    if (!digest.matches()) throw new Error("the snapshot does not match its SHA-256 digest");
    await file.sync();
  } finally {
    await file.close();
  }
}
