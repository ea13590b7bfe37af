/** Implements the v3lockpb.Lock service. */
import { ErrMutexSessionExpired, ErrWithdrawn } from "../../proto/errors/index.js";
import { rangesOf } from "../../proto/index.js";
import type { LockRequest, LockResponseInit, UnlockRequest, UnlockResponseInit } from "../../proto/index.js";
import type { ConcurrencyClient } from "./client.js";
import { Contender, resolveLease } from "./contender.js";
import { contenderKey, contendersOf, createIfAbsent, createRevisionOf, oldest } from "./requests.js";

/** Resolves when the caller holds the lock. */
export async function lock(client: ConcurrencyClient, request: LockRequest): Promise<LockResponseInit> {
  const lease = await resolveLease(client, request.lease);
  const key = contenderKey(request.name, lease);
  const queue = contendersOf(request.name);
  const joined = await client.txn(createIfAbsent({ key, lease }, oldest(queue)));
  const revision = createRevisionOf(joined);
  // The key stays even if the caller has canceled: another call with this lease may have been told that it is the holder.
  if (rangesOf(joined).at(-1)?.kvs[0]?.createRevision === revision) return { header: joined.header, key };
  const contender = new Contender(client, queue, key, revision);
  try {
    return { header: await contender.untilFirst(ErrMutexSessionExpired), key };
  } catch (error) {
    // After a withdrawal the caller retries on another member, and a late deletion would release the lock it gets there.
    if (!(error instanceof ErrWithdrawn || error instanceof ErrMutexSessionExpired)) await contender.abandon();
    throw error;
  }
}

/** Releases the lock, or a position in its queue. */
export async function unlock(client: ConcurrencyClient, { key }: UnlockRequest): Promise<UnlockResponseInit> {
  return { header: (await client.deleteRange({ key })).header };
}
