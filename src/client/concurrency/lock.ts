/** Implements the v3lockpb.Lock service. */
import { ErrMutexSessionExpired, ErrWithdrawn } from "../../proto/errors/index.js";
import { rangesOf } from "../../proto/index.js";
import type { LockRequest, LockResponseInit, UnlockRequest, UnlockResponseInit } from "../../proto/index.js";
import type { ConcurrencyClient } from "./client.js";
import { contenderKey, contendersOf, createIfAbsent, createRevisionOf, oldest } from "./requests.js";
import { leaseOf, waitForOlder } from "./wait.js";

/** Resolves when the caller holds the lock. Succeeds immediately if the same lease already holds it. */
export async function lock(client: ConcurrencyClient, { name, lease }: LockRequest): Promise<LockResponseInit> {
  const id = await leaseOf(client, lease);
  const key = contenderKey(name, id);
  const acquired = await client.txn(createIfAbsent({ key, lease: id }, oldest(contendersOf(name))));
  const revision = createRevisionOf(acquired);
  const owner = rangesOf(acquired).at(-1)!.kvs[0];
  if (owner === undefined || owner.createRevision === revision) return { header: acquired.header, key };
  const own = await releasingOnError(client, key, async () => {
    await waitForOlder(client, name, revision - 1);
    return client.range({ key });
  });
  // The lease expired during the wait, or another client unlocked this key.
  if (own.kvs.length === 0) throw new ErrMutexSessionExpired();
  return { header: own.header, key };
}

/** Releases the lock, or a position in its queue, by deleting the key. A missing key is not an error. */
export async function unlock(client: ConcurrencyClient, { key }: UnlockRequest): Promise<UnlockResponseInit> {
  const { header } = await client.deleteRange({ key });
  return { header };
}

/** Runs `wait`, and deletes the key if it fails, so that a contender that has stopped waiting does not block others. */
async function releasingOnError<T>(client: ConcurrencyClient, key: Uint8Array, wait: () => Promise<T>): Promise<T> {
  try {
    return await wait();
  } catch (error) {
    // The caller may retry on another member, where a late deletion would release the lock that it then holds.
    if (error instanceof ErrWithdrawn) throw error;
    // Report the original error. A key that cannot be deleted now is removed when its lease expires.
    await client.deleteRange({ key }).catch(() => {});
    throw error;
  }
}
