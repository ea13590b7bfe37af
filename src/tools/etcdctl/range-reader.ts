/** Reads for commands that make many requests. Long ranges are read in pages, all at one revision. */
import type { EtcdClient } from "../../client/index.js";
import { decodeRangeResponse, encodeRangeRequest } from "../../proto/index.js";
import type { KeyValue, RangeRequestInit, RangeResponse } from "../../proto/index.js";
import { orFail, type Session } from "./session.js";

const firstPageKeys = 16;
const pageKeysMax = 1000;
/** Sizes are only known afterwards. This keeps a page of unexpectedly large values far below gRPC's limit of 2 GiB. */
const pageValuesMax = 200;
const pageBytesTarget = 8 << 20;
/** Minimum timeout once the server has responded, because a large page can take longer than --command-timeout. */
const laterTimeoutMsMin = 60_000;

export class RangeReader {
  readonly #client: Pick<EtcdClient, "call">;
  #timeoutMs: number;

  constructor(client: Pick<EtcdClient, "call">, timeoutMs: number) {
    this.#client = client;
    this.#timeoutMs = timeoutMs;
  }

  static async open(session: Session): Promise<RangeReader> {
    return new RangeReader(await session.connect(), session.flags["command-timeout"]);
  }

  /** Throws CommandError. */
  async get(request: RangeRequestInit): Promise<RangeResponse> {
    const options = { isRepeatable: true, deadline: performance.now() + this.#timeoutMs };
    const response = await orFail(this.#client.call("/etcdserverpb.KV/Range", encodeRangeRequest(request), options));
    this.#timeoutMs = Math.max(this.#timeoutMs, laterTimeoutMsMin);
    return decodeRangeResponse(response);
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
