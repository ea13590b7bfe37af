/** Keeps two runs off one cluster, where each would delete the other's keys. The lock is a key with a short lease. */
import { EtcdClient, LeaseSession } from "../../../src/client/index.js";
import { ErrLeaseNotFound } from "../../../src/proto/errors/index.js";
import { base64 } from "../../../test/support/index.js";
import { lockKey } from "./own-keys.js";
import { succeeds, type RunningCluster } from "./running-cluster.js";

const ttlSeconds = 20;
const key = base64(lockKey);
const lockedText = `another run of the benchmark is using this cluster; wait until it ends, or for ${ttlSeconds} s if it was killed`;

/** Throws if another run is alive. It changes nothing. */
export async function checkUnlocked(cluster: RunningCluster): Promise<void> {
  if ((await cluster.call("KV/Range", { key }))["kvs"] !== undefined) throw new Error(lockedText);
}

/** Takes the lock, and returns the function that releases it and never rejects. Throws if another run is alive. */
export async function lockRun(cluster: RunningCluster): Promise<() => Promise<void>> {
  const client = new EtcdClient(cluster.clients[0]!.options);
  const session = await LeaseSession.open(client, ttlSeconds);
  const ID = String(session.id);
  const release = async (): Promise<void> => {
    session.abandon();
    client.close();
    await succeeds(cluster.callAnyMember("Lease/LeaseRevoke", { ID }), ErrLeaseNotFound).catch((error: Error) =>
      console.error(`bench: failed to release its lock (${error.message}); it expires within ${ttlSeconds} s`),
    );
  };
  const { succeeded } = await cluster.call("KV/Txn", {
    compare: [{ key, target: "CREATE", result: "EQUAL", create_revision: "0" }],
    success: [{ request_put: { key, lease: ID } }],
  });
  if (succeeded === true) return release;
  await release();
  throw new Error(lockedText);
}
