/** Reads for commands that make many requests. Long ranges are read in pages, all at one revision. */
import { setTimeout as delay } from "node:timers/promises";
import { clientText, type EtcdClient } from "../../client/index.js";
import { ErrTooManyRequests, EtcdError } from "../../proto/errors/index.js";
import { kvRpc, leaseRpc, type Method } from "../../proto/index.js";
import type { KeyValue, RangeRequestInit, RangeResponse } from "../../proto/index.js";
import { CommandError, ExitCode } from "../cli/index.js";

/** How long, and at which interval, to retry while the server rejects every request as too frequent. */
export const throttledMsMax = 5 * 60_000;
export const retryPauseMs = 100;

const firstPageKeys = 16;
const pageKeysMax = 1000;
/** Sizes are only known afterwards. This keeps a page of unexpectedly large values far below gRPC's limit of 2 GiB. */
const pageValuesMax = 200;
const pageBytesTarget = 8 << 20;
/** Minimum timeout once the server has responded, because a large page can take longer than --command-timeout. */
const laterTimeoutMsMin = 60_000;

export class RangeReader {
  readonly #client: Pick<EtcdClient, "invoke">;
  #timeoutMs: number;

  constructor(client: Pick<EtcdClient, "invoke">, timeoutMs: number) {
    this.#client = client;
    this.#timeoutMs = timeoutMs;
  }

  /** Throws CommandError. */
  get(request: RangeRequestInit): Promise<RangeResponse> {
    return this.#call(kvRpc.Range, request);
  }

  /** Throws CommandError. */
  async hasLease(ID: bigint): Promise<boolean> {
    return (await this.#call(leaseRpc.LeaseTimeToLive, { ID })).TTL >= 0;
  }

  /** Waits out rate limits. The cause of the CommandError that it throws is the EtcdError. */
  async #call<Request, Response>(method: Method<Request, Response>, request: Request): Promise<Response> {
    for (const endMs = performance.now() + throttledMsMax; ; await delay(retryPauseMs)) {
      try {
        const response = await this.#client.invoke(method, request, { deadline: performance.now() + this.#timeoutMs });
        this.#timeoutMs = Math.max(this.#timeoutMs, laterTimeoutMsMin);
        return response;
      } catch (error) {
        if (error instanceof ErrTooManyRequests && performance.now() < endMs) continue;
        throw error instanceof EtcdError
          ? new CommandError(ExitCode.Error, clientText(error), { cause: error })
          : error;
      }
    }
  }

  /** Yields the keys of a range in order. Throws CommandError. */
  async *keys(request: RangeRequestInit): AsyncGenerator<KeyValue, void, undefined> {
    for await (const { kvs } of this.pages(request)) yield* kvs;
  }

  /** Throws CommandError. */
  async *pages(request: RangeRequestInit): AsyncGenerator<RangeResponse, void, undefined> {
    const limitMax = request.keysOnly === true ? pageKeysMax : pageValuesMax;
    for (let next = { ...request, limit: firstPageKeys }; ;) {
      const page = await this.get(next);
      yield page;
      const { kvs, more, header } = page;
      const last = kvs.at(-1);
      if (!more || last === undefined) return;
      const largest = Math.max(...kvs.map(({ key, value }) => key.length + value.length));
      next = {
        ...request,
        key: Buffer.concat([last.key, Buffer.of(0)]),
        revision: next.revision || (header?.revision ?? 0),
        limit: Math.min(limitMax, next.limit * 2, Math.ceil(pageBytesTarget / largest)),
      };
    }
  }
}
