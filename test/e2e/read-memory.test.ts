/**
 * Sends random reads, deletes and watches, over gRPC and JSON, to a member whose store is larger than its memory limit:
 * ten times as large with LONG=1. Checks each response against a model, and the member's peak memory against the limit.
 */
import assert from "node:assert/strict";
import { on } from "node:events";
import { connect } from "node:http2";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { SeededPrng } from "../../src/platform/base/index.js";
import { kvRpc, SortOrder, SortTarget, watchRpc, type Method } from "../../src/proto/index.js";
import { canMockLimits, chooseSeed, frame, isLongRun } from "../support/index.js";
import { assertWithinLimit, limitBytes, limitedCluster } from "./limited-cluster.js";

const seed = chooseSeed(108);
const responseBytesMax = 32 << 20;
const storeBytes = (isLongRun() ? 10 : 1.2) * limitBytes;
const rounds = isLongRun() ? 400 : 30;
const valueSizes = [0, 10, 10, 3000, 3000, 100_000, 1_000_000];
const tooLarge = /larger than max|exceed the largest response/;

/** The fields that this test uses of the messages of both transports. In JSON, numbers and bytes are strings. */
interface Message {
  readonly key?: Uint8Array | string;
  readonly rangeEnd?: Buffer;
  readonly value?: Uint8Array | string;
  readonly createRevision?: number | string;
  readonly modRevision?: number | string;
  readonly version?: number | string;
  readonly revision?: number;
  readonly limit?: number;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly sortTarget?: number;
  readonly sortOrder?: number;
  readonly minModRevision?: number;
  readonly maxModRevision?: number;
  readonly minCreateRevision?: number;
  readonly maxCreateRevision?: number;
  readonly count?: number | string;
  readonly more?: boolean;
  readonly fragment?: boolean;
  readonly header?: Message;
  readonly kvs?: readonly Message[];
  readonly prevKvs?: readonly Message[];
  readonly prevKv?: Message;
  readonly events?: readonly Message[];
  readonly rangeResponse?: Message;
  readonly responses?: readonly { response?: { value: Message }; responseRange?: Message }[];
}
type Transport = (
  rpc: Pick<Method<never, unknown>, "path" | "encode" | "decode">,
  request: object,
) => AsyncIterable<Message>;

function grpc(port: number): Transport {
  return async function* (rpc, request) {
    const session = connect(`http://127.0.0.1:${port}`, { maxSessionMemory: 100 });
    const stream = session.request({ ":method": "POST", ":path": rpc.path, "content-type": "application/grpc" });
    let error = "";
    for (const event of ["response", "trailers"])
      stream.on(
        event,
        (headers: Record<string, string>) => (error ||= decodeURIComponent(headers["grpc-message"] ?? "")),
      );
    const oneof = rpc === watchRpc.Watch ? { requestUnion: { case: "createRequest", value: request } } : request;
    stream.end(frame(rpc.encode(oneof as never)));
    try {
      let [chunks, length] = [[] as Buffer[], 0];
      for await (const chunk of stream) {
        chunks.push(chunk as Buffer);
        length += (chunk as Buffer).length;
        for (let end; length >= 5 && length >= (end = 5 + Buffer.concat(chunks, 5).readUInt32BE(1)); length -= end) {
          const bytes = Buffer.concat(chunks);
          chunks = [bytes.subarray(end)];
          yield rpc.decode(bytes.subarray(5, end)) as Message;
        }
      }
    } finally {
      session.destroy();
    }
    if (error !== "") throw new Error(error);
  };
}

/** A line of a JSON response, with its field names in camel case. */
type Line = Message & { result?: Message; message?: string; error?: { message: string } };

function json(port: number): Transport {
  const paths = new Map<unknown, string>([
    [kvRpc.Range, "kv/range"],
    [kvRpc.Txn, "kv/txn"],
    [kvRpc.DeleteRange, "kv/deleterange"],
    [watchRpc.Watch, "watch"],
  ]);
  const toJson = function (this: Record<string, unknown>, key: string, value: unknown): unknown {
    if (this[key] instanceof Buffer) return this[key].toString("base64");
    const { request } = value as { request?: { case: string; value: unknown } };
    return request === undefined ? value : { [request.case]: request.value };
  };
  return async function* (rpc, request) {
    const body = JSON.stringify(rpc === watchRpc.Watch ? { createRequest: request } : request, toJson);
    const response = await fetch(`http://127.0.0.1:${port}/v3/${paths.get(rpc)}`, { method: "POST", body });
    const input = Readable.fromWeb(response.body!);
    try {
      for await (const [line] of on(createInterface({ input }), "line", { close: ["close"] })) {
        const message = JSON.parse((line as string).replace(/_(.)/g, (_, next: string) => next.toUpperCase())) as Line;
        if (message.message ?? message.error) throw new Error((message.error ?? message).message);
        yield message.result ?? message;
      }
    } finally {
      input.destroy();
    }
  };
}

async function unary(messages: AsyncIterable<Message>): Promise<Message> {
  const all: Message[] = [];
  for await (const message of messages) all.push(message);
  assert.equal(all.length, 1);
  return all[0]!;
}

/** A stored key. Its value is `size` zeros, of which the first and the last byte are replaced. */
interface Stored {
  readonly key: string;
  readonly size: number;
  readonly first: number;
  readonly last: number;
  readonly checksum: number;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
}

const bytesOf = (field: Uint8Array | string | undefined): Buffer =>
  typeof field === "string" ? Buffer.from(field, "base64") : Buffer.from(field ?? []);

const describe = ({ key, create, mod, version, checksum }: Stored, keysOnly = false): string =>
  [key, create, mod, version, keysOnly ? 0 : checksum].join();
const describeKv = (kv: Message): string =>
  [bytesOf(kv.key).toString(), kv.createRevision, kv.modRevision, kv.version, crc32(bytesOf(kv.value))].join();

/** A value that ends earlier is greater, because its last byte is not zero. */
const byValue = (a: Stored, b: Stored): number => a.first - b.first || b.size - a.size || a.last - b.last;
const orders: Readonly<Record<number, (a: Stored, b: Stored) => number>> = {
  [SortTarget.KEY]: (a, b) => (a.key < b.key ? -1 : 1),
  [SortTarget.VERSION]: (a, b) => a.version - b.version,
  [SortTarget.CREATE]: (a, b) => a.create - b.create,
  [SortTarget.MOD]: (a, b) => a.mod - b.mod,
  [SortTarget.VALUE]: byValue,
};

const keyOf = (i: number): string => `k${String(i).padStart(6, "0")}`;
const sizeOf = (records: readonly Stored[]): number => records.reduce((sum, { size }) => sum + size, 0);

/** Runs a check of a response with `bytes` of values, which must fail if that is too large, and only then. */
async function expectUnlessTooLarge(bytes: number, check: () => Promise<void>): Promise<void> {
  if (bytes > responseBytesMax) return assert.rejects(check, tooLarge);
  await check().catch((error: unknown) => {
    // Keys and framing can take a response over the limit.
    if (bytes < 0.98 * responseBytesMax || !tooLarge.test(String(error))) throw error;
  });
}

class Run {
  readonly #prng = new SeededPrng(seed);
  readonly #transports: readonly [Transport, Transport];
  /** The changes of each key, oldest first. A deletion has no record. */
  readonly #history = new Map<string, { revision: number; stored: Stored | null }[]>();
  #revision = 1;
  #keys = 0;

  constructor(port: number) {
    this.#transports = [grpc(port), json(port)];
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#prng.below(items.length)]!;
  }

  #list({ key, rangeEnd }: Message, revision: number): Stored[] {
    const keys = [...this.#history.keys()].filter((each) => each >= String(key) && each < String(rangeEnd));
    return keys.flatMap((each) => this.#history.get(each)!.findLast((at) => at.revision <= revision)?.stored ?? []);
  }

  /** Returns from a few keys up to all of them. */
  #span(): Message {
    const length = Math.ceil(this.#keys / this.#pick([1, 4, 12, 12, 40, 200]));
    const from = this.#prng.below(this.#keys - length + 1);
    return { key: Buffer.from(keyOf(from)), rangeEnd: Buffer.from(keyOf(from + length)) };
  }

  /** Writes up to 1 MB, to new keys or to some that exist. Returns the size of the values. */
  async write(isNew: boolean): Promise<number> {
    const [revision, success] = [++this.#revision, [] as object[]];
    let bytes = 0;
    for (
      let i = isNew ? this.#keys : this.#prng.below(this.#keys - 128);
      bytes < 400_000 && success.length < 128;
      i++
    ) {
      const [key, size] = [keyOf(i), this.#pick(valueSizes)];
      const [first, last] = size === 0 ? [0, 0] : [1 + this.#prng.below(20), 1 + this.#prng.below(255)];
      const value = Buffer.alloc(size)
        .fill(first, 0, Math.min(size, 1))
        .fill(last, Math.max(0, size - 1));
      const changes = this.#history.get(key) ?? [];
      const before = changes.at(-1)?.stored;
      const numbers = { create: before?.create ?? revision, mod: revision, version: (before?.version ?? 0) + 1 };
      changes.push({ revision, stored: { key, size, first, last, checksum: crc32(value), ...numbers } });
      this.#history.set(key, changes);
      success.push({ request: { case: "requestPut", value: { key: Buffer.from(key), value } } });
      bytes += size;
    }
    this.#keys = this.#history.size;
    await unary(this.#transports[0](kvRpc.Txn, { success }));
    return bytes;
  }

  #request(isStream: boolean): Message {
    const prng = this.#prng;
    const someRevision = (): number => 1 + prng.below(this.#revision);
    const filter = this.#pick(["minModRevision", "maxModRevision", "minCreateRevision", "maxCreateRevision"]);
    return {
      ...this.#span(),
      ...(prng.below(3) === 0 && { limit: 1 + prng.below(400) }),
      ...(prng.below(3) === 0 && { revision: someRevision() }),
      ...(prng.below(3) === 0 && this.#pick([{ keysOnly: true }, { keysOnly: true }, { countOnly: true }])),
      ...(!isStream && prng.below(2) === 0 && { sortTarget: prng.below(5), sortOrder: prng.below(3) }),
      ...(!isStream && prng.below(4) === 0 && { [filter]: someRevision() }),
    };
  }

  #expected(request: Message): { bytes: number; kvs: string[]; count: number; more: boolean } {
    const { limit = Infinity, keysOnly, countOnly, sortTarget = SortTarget.KEY, sortOrder } = request;
    const { minModRevision = 0, maxModRevision = Infinity } = request;
    const { minCreateRevision = 0, maxCreateRevision = Infinity } = request;
    const all = this.#list(request, request.revision ?? this.#revision);
    const matching = all
      .filter(({ mod }) => countOnly !== true && mod >= minModRevision && mod <= maxModRevision)
      .filter(({ create }) => create >= minCreateRevision && create <= maxCreateRevision)
      .sort((a, b) => (sortOrder === SortOrder.DESCEND ? -1 : 1) * orders[sortTarget]!(a, b));
    const shown = matching.slice(0, limit);
    const kvs = shown.map((stored) => describe(stored, keysOnly));
    return { bytes: keysOnly === true ? 0 : sizeOf(shown), kvs, count: all.length, more: matching.length > limit };
  }

  #check(request: Message, kvs: readonly string[], { count = 0, more = false }: Message): void {
    const { bytes: _, ...expected } = this.#expected(request);
    assert.deepEqual({ kvs, count: Number(count), more }, expected, JSON.stringify(request));
  }

  range(): Promise<void> {
    const request = this.#request(false);
    return expectUnlessTooLarge(this.#expected(request).bytes, async () => {
      const response = await unary(this.#pick(this.#transports)(kvRpc.Range, request));
      this.#check(request, (response.kvs ?? []).map(describeKv), response);
    });
  }

  /** Half of the transactions go through Raft, with a delete of nothing. */
  txn(): Promise<void> {
    const requests = [this.#request(false), this.#request(false)];
    const success: object[] = requests.map((value) => ({ request: { case: "requestRange", value } }));
    if (this.#prng.below(2) === 0)
      success.push({ request: { case: "requestDeleteRange", value: { key: Buffer.from("none") } } });
    return expectUnlessTooLarge(this.#expected(requests[0]!).bytes + this.#expected(requests[1]!).bytes, async () => {
      const { responses } = await unary(this.#pick(this.#transports)(kvRpc.Txn, { success }));
      for (const [i, request] of requests.entries()) {
        const response = responses![i]!.response?.value ?? responses![i]!.responseRange!;
        this.#check(request, (response.kvs ?? []).map(describeKv), response);
      }
    });
  }

  async stream(): Promise<void> {
    const [request, kvs] = [this.#request(true), [] as string[]];
    let last: Message = {};
    for await (const { rangeResponse } of this.#transports[0](kvRpc.RangeStream, request))
      kvs.push(...(last = rangeResponse!).kvs!.map(describeKv));
    this.#check(request, kvs, last);
  }

  /** Deletes some keys with their previous values. If those are too large, nothing may have changed. */
  async drain(): Promise<void> {
    const span = this.#span();
    const previous = this.#list(span, this.#revision);
    await expectUnlessTooLarge(sizeOf(previous), async () => {
      const response = await unary(this.#pick(this.#transports)(kvRpc.DeleteRange, { ...span, prevKv: true }));
      const kvs = (response.prevKvs ?? []).map(describeKv);
      assert.deepEqual(kvs, this.#deleted(previous));
    });
    const { header } = await unary(this.#transports[0](kvRpc.Range, { key: Buffer.from("none") }));
    assert.equal(header!.revision, this.#revision);
  }

  #deleted(records: readonly Stored[]): string[] {
    if (records.length > 0) this.#revision++;
    for (const { key } of records) this.#history.get(key)!.push({ revision: this.#revision, stored: null });
    return records.map((stored) => describe(stored));
  }

  /** Deletes all keys in one revision, while they are watched with their previous values in every way. */
  async deleteAll(): Promise<void> {
    const span = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
    const previous = this.#list(span, this.#revision);
    const expected = this.#deleted(previous);
    const watch = async (transport: Transport, fragment: boolean): Promise<void> => {
      const [request, seen] = [{ ...span, prevKv: true, fragment, startRevision: this.#revision }, [] as string[]];
      for await (const { events = [], fragment: isFragment } of transport(watchRpc.Watch, request)) {
        seen.push(...events.map((event) => describeKv(event.prevKv!)));
        if (events.length > 0 && isFragment !== true) break;
      }
      assert.deepEqual(seen, expected);
    };
    const watches = this.#transports.flatMap((transport) => [
      watch(transport, true),
      expectUnlessTooLarge(sizeOf(previous), () => watch(transport, false)),
    ]);
    await Promise.all([...watches, unary(this.#transports[0](kvRpc.DeleteRange, span))]);
  }

  async step(): Promise<void> {
    const kind = this.#pick(["range", "range", "range", "txn", "txn", "stream", "drain"] as const);
    await this.write(false);
    await this[kind]();
  }
}

const skip = !canMockLimits() && "needs mount namespaces";

test(`every read matches a model, and stays within the memory limit (seed ${seed})`, { skip }, async (t) => {
  const { cluster, peakBytes } = await limitedCluster(t, 1);
  const run = new Run(cluster.members[0]!.clientPort);
  for (let bytes = 0; bytes < storeBytes;) bytes += await run.write(true);
  for (let round = 0; round < rounds; round++) await run.step();
  await run.deleteAll();
  assertWithinLimit(t, peakBytes());
});
