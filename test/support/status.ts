/** Reads a member's status, for tests that must wait until the member has settled. */
import { GrpcClient } from "./grpc.js";
import { decodeMessage, encodeMessage, type JsonObject } from "./proto.js";
import { until } from "./until.js";

/** Returns the Maintenance/Status response in plain form, or an empty object if the call returns an error. */
export const readStatus = async (port: number): Promise<JsonObject> => {
  const client = new GrpcClient(port);
  try {
    const reply = await client.unary(
      "/etcdserverpb.Maintenance/Status",
      encodeMessage("etcdserverpb.StatusRequest", {}),
    );
    return reply.status === 0 && reply.messages[0] !== undefined
      ? decodeMessage("etcdserverpb.StatusResponse", reply.messages[0]).plain
      : {};
  } finally {
    client.close();
  }
};

/**
 * Polls until the storage version is set, which happens shortly after the member starts serving and follows the cluster
 * version.
 */
export const waitForStorageVersion = (port: number): Promise<void> =>
  until(async () => {
    const { storageVersion } = await readStatus(port);
    return typeof storageVersion === "string" && storageVersion.startsWith("3.7.");
  }, `storage version 3.7 at port ${port}`);
