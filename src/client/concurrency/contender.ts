/** One call's place in the queue of a lock or election. Unlike the client library, it does not retry failed requests. */
import { ErrContextCanceled, ErrFutureRevision, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import { EventType, type ResponseHeader } from "../../proto/index.js";
import type { ConcurrencyClient } from "./client.js";
import { deleteIfCreatedAt, deleteIfWaiting, type KeyRange } from "./requests.js";
import { awaitTurn } from "./wait.js";

const defaultLeaseSeconds = 60;

/** A watch ended before the event that it was waiting for. */
export class WatchEndedError extends EtcdError {
  constructor(message: string) {
    super(GrpcCode.Unknown, message);
  }
}

/** Returns the lease that a request names. For 0, it grants one, which is not kept alive. */
export async function resolveLease(client: ConcurrencyClient, lease: bigint): Promise<bigint> {
  return lease === 0n ? (await client.grantLease({ TTL: defaultLeaseSeconds })).ID : lease;
}

export class Contender {
  readonly #client: ConcurrencyClient;
  readonly #queue: KeyRange;
  readonly #key: Uint8Array;
  readonly #revision: number;

  /** `revision` is the create revision of `key`. */
  constructor(client: ConcurrencyClient, queue: KeyRange, key: Uint8Array, revision: number) {
    this.#client = client;
    this.#queue = queue;
    this.#key = key;
    this.#revision = revision;
  }

  /**
   * Waits until this key is the oldest in the queue, and returns the header of the read that showed it. Throws `ErrLost`
   * if the key has been deleted.
   */
  async untilFirst(ErrLost: new () => EtcdError): Promise<ResponseHeader | undefined> {
    const { outcome, header } = await awaitTurn({
      key: this.#key,
      revision: this.#revision,
      conflicts: [this.#queue],
      read: async (request) => {
        if (this.#client.isCanceled) throw new ErrContextCanceled();
        return await this.#client.txn(request, { isRepeatable: true });
      },
      untilDeleted: (key, revision) => this.#untilDeleted(key, revision),
    });
    if (outcome !== "acquired") throw new ErrLost();
    return header;
  }

  /**
   * Deletes the key after a failure, unless a later call has created it again. A canceled call also keeps a key that has
   * become the oldest, because the caller may have retried with the same lease and been told that it is the holder.
   */
  async abandon(): Promise<void> {
    const request = this.#client.isCanceled
      ? deleteIfWaiting(this.#revision, this.#key, this.#queue)
      : deleteIfCreatedAt(this.#revision, this.#key);
    // The caller reports the first failure. If this fails too, the key goes when its lease ends.
    await this.#client.txn(request).catch(() => {});
  }

  async #untilDeleted(key: Uint8Array, revision: number): Promise<void> {
    for await (const response of this.#client.watch({ key, startRevision: revision + 1 })) {
      // Compacted history may have held the deletion. The next read tells.
      if (response.compactRevision !== 0 || response.events.some(({ type }) => type === EventType.DELETE)) return;
      if (response.canceled) throw new WatchEndedError(response.cancelReason || ErrFutureRevision.message);
    }
    throw new WatchEndedError("lost watcher waiting for delete");
  }
}
