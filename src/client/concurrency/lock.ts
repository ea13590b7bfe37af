/** Implements the v3lockpb.Lock service. */
import { ErrMutexSessionExpired } from "../../proto/errors/index.js";
import type { LockRequest, LockResponseInit, UnlockRequest, UnlockResponseInit } from "../../proto/index.js";
import type { ConcurrencyClient } from "./client.js";
import { Contender, resolveLease } from "./contender.js";

/** Resolves when the caller holds the lock. */
export async function lock(client: ConcurrencyClient, request: LockRequest): Promise<LockResponseInit> {
  const lease = await resolveLease(client, request.lease);
  const contender = new Contender(client, { name: request.name, lease, ErrLost: ErrMutexSessionExpired });
  const { key, acquired } = await contender.acquire();
  return { header: acquired, key };
}

/** Releases the lock, or a position in its queue. */
export async function unlock(client: ConcurrencyClient, { key }: UnlockRequest): Promise<UnlockResponseInit> {
  return { header: (await client.deleteRange({ key })).header };
}
