/**
 * Writes keys in order, in transactions whose size adapts to the server's limits on operations, bytes and request rate.
 * Invariant: the first `writtenCount` writes that were not skipped are stored.
 * After a failure, only the next `uncertainCount` may also be.
 */
import { setTimeout as delay } from "node:timers/promises";
import { isTooLarge, type EtcdClient } from "../../client/index.js";
import { ErrLeaseNotFound, ErrTooManyOps, ErrTooManyRequests, EtcdError, GrpcCode } from "../../proto/errors/index.js";
import type { EtcdErrorClass } from "../../proto/errors/index.js";
import { deleteOp, kvRpc, modifiedAt, putOp, type CompareInit, type RequestOpInit } from "../../proto/index.js";
import { retryPauseMs, throttledMsMax } from "./range-reader.js";

export interface Write {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly lease?: bigint;
  readonly isDelete?: boolean;
  /** If set, the write is skipped unless the key has this revision. 0 means that it must not exist. */
  readonly modRevision?: number;
}

/** Why a key is not written. Only a plan skips a key as "leased". */
export type SkipReason = "conflict" | "leased" | "lease-ended" | "too-large";

/** The default of --max-txn-ops, and a size below the default of --max-request-bytes. */
const defaultOpsMax = 128;
const defaultBytesMax = 1 << 20;
/** A rate limit charges for a whole transaction, so a large first one would lock out the prefix's other clients. */
const firstOps = 8;
/** A transaction that takes this much longer than the fastest one has probably waited for a rate limit. */
const throttledAfterMs = 250;

/** After other errors, the transaction may have been committed. */
const rejectionCodes: ReadonlySet<GrpcCode> = new Set([
  GrpcCode.InvalidArgument,
  GrpcCode.PermissionDenied,
  GrpcCode.ResourceExhausted,
  GrpcCode.FailedPrecondition,
  GrpcCode.Unauthenticated,
]);

const sizeOf = ({ key, value }: Write): number => key.length + value.length;
const half = (count: number): number => Math.ceil(count / 2);

function operationOf({ key, value, lease, isDelete }: Write): RequestOpInit {
  return isDelete === true ? deleteOp({ key }) : putOp({ key, value, lease });
}

function guardsOf({ key, modRevision }: Write): CompareInit[] {
  return modRevision === undefined ? [] : [modifiedAt(key, modRevision)];
}

export class BatchWriter {
  writtenCount = 0;
  uncertainCount = 0;
  /** The write that the server rejected even in a transaction of its own. */
  rejectedWrite: Write | null = null;
  readonly #client: Pick<EtcdClient, "invoke">;
  readonly #timeoutMs: number;
  readonly #signal: AbortSignal;
  #ops = firstOps;
  #opsMax = defaultOpsMax;
  #bytesMax = defaultBytesMax;
  #fastestMs = Infinity;
  #progressAtMs = performance.now();

  /** `timeoutMs` applies to each transaction. `signal` stops the writer between transactions. */
  constructor(client: Pick<EtcdClient, "invoke">, timeoutMs: number, signal: AbortSignal) {
    this.#client = client;
    this.#timeoutMs = timeoutMs;
    this.#signal = signal;
  }

  /** Throws EtcdError, or the signal's reason. */
  async write(writes: readonly Write[], onSkip?: (write: Write, reason: SkipReason) => void): Promise<void> {
    for (let at = 0; at < writes.length;) {
      this.#signal.throwIfAborted();
      const batch = this.#batchAt(writes, at);
      try {
        const reason = await this.#commit(batch);
        if (reason === null) at += batch.length;
        else if (onSkip === undefined) throw new Error("the server did not execute an unconditional transaction");
        else if (batch.length === 1) onSkip(writes[at++]!, reason);
        // Smaller batches find the write that must be skipped.
        else this.#ops = half(batch.length);
      } catch (error) {
        if (onSkip !== undefined && batch.length === 1 && error instanceof EtcdError && isTooLarge(error))
          onSkip(writes[at++]!, "too-large");
        else if (!this.#shrink(error, batch)) {
          this.uncertainCount =
            error instanceof EtcdError && (rejectionCodes.has(error.code) || isTooLarge(error)) ? 0 : batch.length;
          if (this.uncertainCount === 0 && batch.length === 1) this.rejectedWrite = batch[0]!;
          throw error;
        }
        if (error instanceof ErrTooManyRequests) await delay(retryPauseMs);
      }
    }
  }

  #batchAt(writes: readonly Write[], at: number): readonly Write[] {
    const batch = new Map<string, Write>();
    let bytes = 0;
    for (const write of writes.slice(at, at + this.#ops)) {
      const name = write.key.toString("latin1");
      bytes += sizeOf(write);
      // A transaction must not put a key twice.
      if (batch.size > 0 && (bytes > this.#bytesMax || batch.has(name))) break;
      batch.set(name, write);
    }
    return [...batch.values()];
  }

  /** Returns null if the batch is stored, and otherwise why one of its writes prevents that. */
  async #commit(batch: readonly Write[]): Promise<SkipReason | null> {
    const request = { compare: batch.flatMap(guardsOf), success: batch.map(operationOf) };
    const startMs = performance.now();
    try {
      const { succeeded } = await this.#client.invoke(kvRpc.Txn, request, { deadline: startMs + this.#timeoutMs });
      this.#progressAtMs = performance.now();
      if (!succeeded) return "conflict";
    } catch (error) {
      if (error instanceof ErrLeaseNotFound) return "lease-ended";
      throw error;
    }
    this.writtenCount += batch.length;
    const tookMs = this.#progressAtMs - startMs;
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    const isThrottled = tookMs > this.#fastestMs + throttledAfterMs;
    this.#ops = isThrottled ? half(this.#ops) : Math.min(this.#opsMax, this.#ops + half(this.#ops));
    return null;
  }

  /** Lowers the limit that `error` is about, and returns whether to retry. */
  #shrink(error: unknown, batch: readonly Write[]): boolean {
    if (!(error instanceof EtcdError)) return false;
    const is = (kind: EtcdErrorClass): boolean => error instanceof kind;
    if (is(ErrTooManyRequests)) {
      this.#ops = half(batch.length);
      return performance.now() - this.#progressAtMs < throttledMsMax;
    }
    if (batch.length === 1) return false;
    if (is(ErrTooManyOps)) this.#ops = this.#opsMax = half(batch.length);
    // ResourceExhausted can also be a quota that a smaller batch may still fit.
    else if (isTooLarge(error) || error.code === GrpcCode.ResourceExhausted)
      this.#bytesMax = Math.floor(batch.reduce((bytes, write) => bytes + sizeOf(write), 0) / 2);
    else return false;
    return true;
  }
}
