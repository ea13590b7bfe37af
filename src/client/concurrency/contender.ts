/**
 * One call's place in the queue of a lock or election. Unlike the client library, it does not retry failed requests.
 *
 * Calls with the same lease share a key, and a retry may overlap the call that it replaces, even on another member. The
 * key's mod revision decides between them:
 * - A call that finds the key writes it again, and so does one that is about to succeed after another call's write.
 * - A call that fails deletes the key only if its own write is the last, and no other call can have succeeded before that
 *   write, because it created the key or an older key was still ahead.
 */
import { ErrContextCanceled, ErrFutureRevision, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import { deleteOp, EventType, modifiedAt, rangeOp, rangesOf } from "../../proto/index.js";
import type { ResponseHeader, TxnResponse } from "../../proto/index.js";
import type { ConcurrencyClient } from "./client.js";
import { contenderKey, contendersOf, createIfAbsent, createRevisionOf, oldest, putIfCreatedAt } from "./requests.js";
import type { KeyRange } from "./requests.js";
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

interface ContenderOptions {
  readonly name: Uint8Array;
  readonly lease: bigint;
  /** The value that the key must have. If absent, an existing key keeps its value. */
  readonly value?: Uint8Array;
  /** The error for a key that is deleted while the call waits. */
  readonly ErrLost: new () => EtcdError;
}

interface Acquisition {
  readonly key: Uint8Array;
  /** The key's create revision. */
  readonly revision: number;
  /** The headers of the transaction that joined the queue, and of the one that showed that the key is the oldest. */
  readonly joined: ResponseHeader | undefined;
  readonly acquired: ResponseHeader | undefined;
}

export class Contender {
  readonly #client: ConcurrencyClient;
  readonly #options: ContenderOptions;
  readonly #queue: KeyRange;
  readonly #key: Uint8Array;
  /** The key's create revision. */
  #revision = 0;
  /** The revision of the write that this call undoes if it fails, or 0 if another call may hold the key. */
  #undoRevision = 0;

  constructor(client: ConcurrencyClient, options: ContenderOptions) {
    this.#client = client;
    this.#options = options;
    this.#queue = contendersOf(options.name);
    this.#key = contenderKey(options.name, options.lease);
  }

  /** Joins the queue, and resolves when the key is the oldest in it. */
  async acquire(): Promise<Acquisition> {
    try {
      const [joined, last = joined] = await this.#join();
      const acquired = this.#isOldestIn(last) ? last.header : await this.#untilOldest();
      this.#throwIfCanceled();
      this.#client.holders?.add(this.#key, this.#revision);
      return { key: this.#key, revision: this.#revision, joined: joined.header, acquired };
    } catch (error) {
      await this.#undo();
      throw error;
    }
  }

  /** Creates the key or takes it over. Each of the returned responses ends with the oldest key in the queue. */
  async #join(): Promise<[found: TxnResponse, written?: TxnResponse]> {
    const key = this.#key;
    const { lease, value } = this.#options;
    for (;;) {
      const found = await this.#client.txn(
        createIfAbsent({ key, lease, ...(value && { value }) }, oldest(this.#queue)),
      );
      this.#revision = createRevisionOf(found);
      if (found.succeeded) {
        this.#undoRevision = this.#revision;
        return [found];
      }
      this.#throwIfCanceled();
      const hasValue = value === undefined || Buffer.compare(rangesOf(found)[0]!.kvs[0]!.value, value) === 0;
      if (hasValue && this.#client.holders?.has(key, this.#revision) === true) return [found];
      const written = await this.#rewrite(value);
      // On failure, an earlier call has just deleted the key.
      if (written.succeeded) return [found, written];
    }
  }

  /** Writes the key again, after which no earlier write can be undone. */
  async #rewrite(value?: Uint8Array): Promise<TxnResponse> {
    const put = { key: this.#key, lease: this.#options.lease, ...(value ? { value } : { ignoreValue: true }) };
    const response = await this.#client.txn(putIfCreatedAt(this.#revision, put, oldest(this.#queue)));
    const isWaiting = response.succeeded && !this.#isOldestIn(response);
    this.#undoRevision = isWaiting ? (response.header?.revision ?? 0) : 0;
    return response;
  }

  #isOldestIn(response: TxnResponse): boolean {
    return rangesOf(response).at(-1)?.kvs[0]?.createRevision === this.#revision;
  }

  /** Waits until the key is the oldest, and returns the header of the read that showed it. */
  async #untilOldest(): Promise<ResponseHeader | undefined> {
    const key = this.#key;
    let modRevision: number | undefined;
    const { outcome, header } = await awaitTurn({
      key,
      revision: this.#revision,
      conflicts: [this.#queue],
      read: async ({ success = [], ...request }) => {
        this.#throwIfCanceled();
        const withOwnKey = { ...request, success: [rangeOp({ key, keysOnly: true }), ...success] };
        const response = await this.#client.txn(withOwnKey, { isRepeatable: true });
        modRevision = rangesOf(response)[0]?.kvs[0]?.modRevision;
        return { ...response, responses: response.responses.slice(1) };
      },
      untilDeleted: (predecessor, revision) => this.#untilDeleted(predecessor, revision),
    });
    this.#throwIfCanceled();
    if (outcome === "acquired" && (modRevision === this.#undoRevision || (await this.#rewrite()).succeeded))
      return header;
    this.#undoRevision = 0;
    throw new this.#options.ErrLost();
  }

  #throwIfCanceled(): void {
    if (this.#client.isCanceled) throw new ErrContextCanceled();
  }

  async #undo(): Promise<void> {
    if (this.#undoRevision === 0) return;
    const key = this.#key;
    const request = { compare: [modifiedAt(key, this.#undoRevision)], success: [deleteOp({ key })] };
    // The caller reports the first failure. If this fails too, the key goes when its lease ends.
    await this.#client.txn(request, { isRepeatable: true, isUndo: true }).catch(() => {});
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
