/**
 * Puts pairs in order, in transactions whose size adapts to the server's limits on operations, bytes and request rate.
 * Invariant: the first `writtenCount` pairs are stored. After a failure, only the next `uncertainCount` may also be.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { EtcdClient } from "../../client/index.js";
import {
  ErrRequestTooLarge,
  ErrTooManyOps,
  ErrTooManyRequests,
  EtcdError,
  GrpcCode,
} from "../../proto/errors/index.js";
import type { EtcdErrorClass } from "../../proto/errors/index.js";
import { encodeTxnRequest } from "../../proto/index.js";
import type { Pair } from "./import-records.js";

/** The default of --max-txn-ops, and a size below the default of --max-request-bytes. */
const defaultOpsMax = 128;
const defaultBytesMax = 1 << 20;
/** A rate limit charges for a whole transaction, so a large first one would lock out the prefix's other clients. */
const firstOps = 8;
/** A transaction that takes this much longer than the fastest one has probably waited for a rate limit. */
const throttledAfterMs = 250;
const retryPauseMs = 100;
/** How long to retry while the server rejects every request as too frequent. */
const throttledMsMax = 5 * 60_000;

/** After other errors, the transaction may have been committed. */
const rejectionCodes: ReadonlySet<GrpcCode> = new Set([
  GrpcCode.InvalidArgument,
  GrpcCode.PermissionDenied,
  GrpcCode.ResourceExhausted,
  GrpcCode.FailedPrecondition,
  GrpcCode.Unauthenticated,
]);

const sizeOf = ({ key, value }: Pair): number => key.length + value.length;
const half = (count: number): number => Math.ceil(count / 2);

export class BatchWriter {
  writtenCount = 0;
  uncertainCount = 0;
  /** The pair that the server rejected even in a transaction of its own. */
  rejectedPair: Pair | null = null;
  readonly #client: Pick<EtcdClient, "call">;
  readonly #timeoutMs: number;
  readonly #signal: AbortSignal;
  #ops = firstOps;
  #opsMax = defaultOpsMax;
  #bytesMax = defaultBytesMax;
  #fastestMs = Infinity;
  #progressAtMs = performance.now();

  /** `timeoutMs` applies to each transaction. `signal` stops the writer between transactions. */
  constructor(client: Pick<EtcdClient, "call">, timeoutMs: number, signal: AbortSignal) {
    this.#client = client;
    this.#timeoutMs = timeoutMs;
    this.#signal = signal;
  }

  /** Throws EtcdError, or the signal's reason. */
  async write(pairs: readonly Pair[]): Promise<void> {
    for (let at = 0; at < pairs.length;) {
      this.#signal.throwIfAborted();
      const batch = this.#batchAt(pairs, at);
      try {
        await this.#commit(batch);
        at += batch.length;
      } catch (error) {
        if (!this.#shrink(error, batch)) {
          this.uncertainCount = error instanceof EtcdError && rejectionCodes.has(error.code) ? 0 : batch.length;
          if (this.uncertainCount === 0 && batch.length === 1) this.rejectedPair = batch[0]!;
          throw error;
        }
        if (error instanceof ErrTooManyRequests) await delay(retryPauseMs);
      }
    }
  }

  #batchAt(pairs: readonly Pair[], at: number): readonly Pair[] {
    const batch = new Map<string, Pair>();
    let bytes = 0;
    for (const pair of pairs.slice(at, at + this.#ops)) {
      const name = pair.key.toString("latin1");
      bytes += sizeOf(pair);
      // A transaction must not put a key twice.
      if (batch.size > 0 && (bytes > this.#bytesMax || batch.has(name))) break;
      batch.set(name, pair);
    }
    return [...batch.values()];
  }

  async #commit(batch: readonly Pair[]): Promise<void> {
    const request = encodeTxnRequest({ success: batch.map((value) => ({ request: { case: "requestPut", value } })) });
    const startMs = performance.now();
    await this.#client.call("/etcdserverpb.KV/Txn", request, { deadline: startMs + this.#timeoutMs });
    this.writtenCount += batch.length;
    this.#progressAtMs = performance.now();
    const tookMs = this.#progressAtMs - startMs;
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    const isThrottled = tookMs > this.#fastestMs + throttledAfterMs;
    this.#ops = isThrottled ? half(this.#ops) : Math.min(this.#opsMax, this.#ops + half(this.#ops));
  }

  /** Lowers the limit that `error` is about, and returns whether to retry. */
  #shrink(error: unknown, batch: readonly Pair[]): boolean {
    if (!(error instanceof EtcdError)) return false;
    const is = (kind: EtcdErrorClass): boolean => error instanceof kind;
    if (is(ErrTooManyRequests)) {
      this.#ops = half(batch.length);
      return performance.now() - this.#progressAtMs < throttledMsMax;
    }
    if (batch.length === 1) return false;
    if (is(ErrTooManyOps)) this.#ops = this.#opsMax = half(batch.length);
    // ResourceExhausted is gRPC's message size limit, or a quota that a smaller batch may still fit.
    else if (is(ErrRequestTooLarge) || error.code === GrpcCode.ResourceExhausted)
      this.#bytesMax = Math.floor(batch.reduce((bytes, pair) => bytes + sizeOf(pair), 0) / 2);
    else return false;
    return true;
  }
}
