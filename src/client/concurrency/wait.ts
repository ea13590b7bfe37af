/** Helpers shared by locks and elections: obtaining a lease, and waiting until older contenders are gone. */
import { ErrContextCanceled, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import { EventType, type Event, type WatchResponse } from "../../proto/index.js";
import type { ConcurrencyClient } from "./client.js";
import { contendersOf, newestUpTo } from "./requests.js";

/** TTL in seconds of the lease granted to a caller that does not supply one. */
const sessionTtl = 60;

/** A watch ended before the event that it was waiting for. */
export class WatchEndedError extends EtcdError {
  constructor(message: string) {
    super(GrpcCode.Unknown, message);
  }
}

/** Returns the caller's lease, or grants a new one if it is 0. The new lease is not kept alive. */
export async function leaseOf(client: ConcurrencyClient, lease: bigint): Promise<bigint> {
  return lease === 0n ? (await client.grantLease({ TTL: sessionTtl })).ID : lease;
}

/** Resolves when no contender is left whose key was created at or before `maxCreateRevision`. */
export async function waitForOlder(
  client: ConcurrencyClient,
  name: Uint8Array,
  maxCreateRevision: number,
): Promise<void> {
  for (;;) {
    if (client.isCanceled) throw new ErrContextCanceled();
    const { kvs, header } = await client.range(newestUpTo(contendersOf(name), maxCreateRevision));
    const last = kvs[0];
    if (last === undefined) return;
    await waitForDelete(client, last.key, header?.revision ?? 0);
  }
}

async function waitForDelete(client: ConcurrencyClient, key: Uint8Array, startRevision: number): Promise<void> {
  for await (const response of client.watch({ key, startRevision })) {
    const error = watchError(response);
    if (error !== undefined) throw error;
    if (response.events.some(isDelete)) return;
  }
  throw new WatchEndedError("lost watcher waiting for delete");
}

export function isDelete(event: Event): boolean {
  return event.type === EventType.DELETE;
}

/**
 * Returns the error with which the member ended a watch, worded as in Go's client, or undefined if the watch continues.
 */
export function watchError({ canceled, compactRevision, cancelReason }: WatchResponse): EtcdError | undefined {
  if (compactRevision !== 0) return new WatchEndedError("etcdserver: mvcc: required revision has been compacted");
  if (!canceled) return undefined;
  if (cancelReason !== "") return new WatchEndedError(cancelReason);
  return new WatchEndedError("etcdserver: mvcc: required revision is a future revision");
}
