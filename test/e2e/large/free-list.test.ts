/**
 * Soaks LMDB's free list. One member runs at saturation with values of mixed sizes, compactions and snapshot readers
 * that hold a read transaction open, and is killed again and again. After each kill, every page must have one owner and
 * every acknowledged write must be present. The file must stop growing.
 *
 * Compactions, readers and kills are paced by the bytes written, so the file's size does not depend on the machine's
 * speed. LONG=1 runs the soak, for SOAK_MINUTES minutes (default 60) and at least 40 GiB of writes.
 */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { copyFileSync } from "node:fs";
import { open } from "node:fs/promises";
import http2 from "node:http2";
import { join } from "node:path";
import { test } from "node:test";
import { GrpcClient } from "../../../src/client/index.js";
import { kvRpc, type RequestOpInit } from "../../../src/proto/index.js";
import {
  chooseSeed,
  frame,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  Prng,
  temporaryDirOf,
  skipUnlessLong,
} from "../../support/index.js";
import { takeCensus, type Census } from "./page-census.js";

const mib = 2 ** 20;
const writers = 16;
const keysPerWriter = 512;
const compactionBytes = 48 * mib;
/** Maximum number of bytes written while one snapshot reader is stalled. */
const stallBytesMax = 384 * mib;
/** Number of bytes after which the writers wait for a compaction, or for the rest of a snapshot, to finish. */
const overlapBytesMax = 96 * mib;
/** Maximum number of bytes written between two kills. */
const roundBytesMax = 3072 * mib;
/** The data, its history and what one reader can pin add up to less than 1 GiB, including the padding of pages. */
const fileBytesMax = 1280 * mib;

/** Number of bytes written by which long stalls and long compactions have coincided several times. */
const settlingBytes = 20_480 * mib;
/** Later coincidences can still be worse, so the file may grow by this factor. */
const lateGrowthMax = 1.1;

/** The values of keys. A deleted key has the value undefined. */
type Values = Map<string, Buffer | undefined>;

const valueSizes = {
  tiny: [1, 200],
  inline: [200, 2000],
  fewPages: [2000, 9000],
  manyPages: [9000, 65_536],
  huge: [65_536, mib],
} as const;

/** A member under load, and what its store must contain. */
class Soak {
  member: Member;
  writtenBytes = 0;
  readonly counts = { transactions: 0, compactions: 0, stalledReaders: 0, kills: 0 };
  readonly #prng: Prng;
  /** Every value is a view of these random bytes. */
  readonly #pool: Buffer;
  readonly #acknowledged: Values = new Map();
  /** The transactions in flight. After a kill, each must have taken effect completely or not at all. */
  readonly #inFlight = new Set<Values>();
  /** Emits "progress" after each write, and when the member is killed. */
  readonly #events = new EventEmitter().setMaxListeners(0);
  /** The operations that the writers must wait for, with the value of `writtenBytes` from which they must. */
  readonly #barriers = new Map<Promise<unknown>, number>();
  #revision = 0;
  #isKilled = false;

  constructor(member: Member, prng: Prng) {
    this.member = member;
    this.#prng = prng;
    this.#pool = prng.bytes(2 * mib);
  }

  get dbPath(): string {
    return join(this.member.options.dataDir, "member", "snap", "db");
  }

  /** Runs the load until `bytes` are written, and kills the member in the middle of it. */
  async loadAndKill(bytes: number): Promise<void> {
    const client = this.#connect();
    this.#isKilled = false;
    const tasks = [
      ...Array.from({ length: writers }, (_, writer) => () => this.#write(client, writer)),
      () => this.#compact(client),
      () => this.#readSlowly(),
    ].map(async (step) => {
      try {
        while (!this.#isKilled) await step();
      } catch (error) {
        if (!this.#isKilled) throw new Error(this.member.log.slice(-15).join("\n"), { cause: error });
      }
    });
    try {
      await Promise.race([this.#written(bytes), ...tasks]);
    } finally {
      this.#isKilled = true;
      await this.member.kill();
      this.#events.emit("progress");
      client.close();
      await Promise.allSettled(tasks);
    }
    this.counts.kills++;
  }

  /** Restarts the member, and compares all of its keys with the acknowledged writes. */
  async restartAndCompare(): Promise<void> {
    this.member = await Member.start(this.member.options);
    const client = this.#connect();
    const stored: Values = new Map();
    try {
      for (let writer = 0; writer < writers; writer++) {
        const range = { key: Buffer.from(`${writer}/`), rangeEnd: Buffer.from(`${writer}0`) };
        const { kvs } = await client.invoke(kvRpc.Range, range);
        for (const { key, value } of kvs) stored.set(Buffer.from(key).toString(), Buffer.from(value));
      }
    } finally {
      client.close();
    }
    const isStored = (key: string, value: Buffer | undefined): boolean =>
      value === undefined ? !stored.has(key) : stored.get(key)?.equals(value) === true;
    for (const changes of this.#inFlight) {
      if ([...changes].every(([key, value]) => isStored(key, value))) this.#acknowledge(changes);
    }
    this.#inFlight.clear();
    for (const key of new Set([...stored.keys(), ...this.#acknowledged.keys()])) {
      assert.ok(isStored(key, this.#acknowledged.get(key)), `${key} differs after kill ${this.counts.kills}`);
    }
  }

  #connect(): GrpcClient {
    return new GrpcClient(`http://127.0.0.1:${this.member.port}`, 300_000);
  }

  #acknowledge(changes: Values): void {
    for (const [key, value] of changes) this.#acknowledged.set(key, value);
  }

  /** Waits until `bytes` more are written, or the member is killed. */
  async #written(bytes: number): Promise<void> {
    const goal = this.writtenBytes + bytes;
    while (this.writtenBytes < goal && !this.#isKilled) await once(this.#events, "progress");
  }

  /** Waits for an operation during which the file grows, and limits the bytes that are written during it. */
  async #bounded<T>(operation: Promise<T>): Promise<T> {
    this.#barriers.set(operation, this.writtenBytes + overlapBytesMax);
    return operation.finally(() => this.#barriers.delete(operation));
  }

  #drawValue(): Buffer {
    const size = this.#prng.weighted({ tiny: 350, inline: 250, fewPages: 350, manyPages: 48, huge: 2 });
    const at = this.#prng.below(mib);
    return this.#pool.subarray(at, at + this.#prng.between(valueSizes[size][0], valueSizes[size][1]));
  }

  /** Sends one transaction. It has many changes, so that the member has more work than this process. */
  async #write(client: GrpcClient, writer: number): Promise<void> {
    for (const [operation, from] of this.#barriers) if (this.writtenBytes >= from) await operation;
    const changes: Values = new Map();
    let bytes = 0;
    for (let left = this.#prng.between(1, 32); left > 0 && bytes < mib / 4; left--) {
      const value = this.#prng.oneIn(10) ? undefined : this.#drawValue();
      // Low numbers are more likely, so that records of very different ages share the file.
      changes.set(`${writer}/${this.#prng.below(1 + this.#prng.below(keysPerWriter))}`, value);
      bytes += value?.length ?? 0;
    }
    const success = [...changes].map(([name, value]): RequestOpInit => {
      const key = Buffer.from(name);
      if (value === undefined) return { request: { case: "requestDeleteRange", value: { key } } };
      return { request: { case: "requestPut", value: { key, value } } };
    });
    this.#inFlight.add(changes);
    const { header } = await client.invoke(kvRpc.Txn, { success });
    this.#inFlight.delete(changes);
    this.#acknowledge(changes);
    this.#revision = Math.max(this.#revision, Number(header?.revision));
    this.writtenBytes += bytes;
    this.counts.transactions++;
    this.#events.emit("progress");
  }

  async #compact(client: GrpcClient): Promise<void> {
    await this.#written(compactionBytes);
    await this.#bounded(client.invoke(kvRpc.Compact, { revision: this.#revision, physical: true }));
    this.counts.compactions++;
  }

  /** Starts a snapshot and stops reading it, which keeps its read transaction open. Then finishes or abandons it. */
  async #readSlowly(): Promise<void> {
    const settings = { initialWindowSize: 4 * mib };
    const session = http2.connect(`http://127.0.0.1:${this.member.port}`, { settings }).on("error", () => {});
    try {
      await this.#bounded(once(session, "connect"));
      const headers = { ":method": "POST", "content-type": "application/grpc", te: "trailers" };
      const stream = session.request({ ...headers, ":path": "/etcdserverpb.Maintenance/Snapshot" });
      const status = new Promise((resolve) => {
        stream.on("trailers", (trailers: http2.IncomingHttpHeaders) => resolve(trailers["grpc-status"]));
        stream.on("error", resolve).on("close", () => resolve("no status"));
      });
      stream.end(frame(Buffer.alloc(0)));
      await this.#written(this.#prng.oneIn(2) ? stallBytesMax : this.#prng.below(stallBytesMax));
      this.counts.stalledReaders++;
      if (this.#prng.oneIn(2)) {
        session.setLocalWindowSize(4 * mib);
        stream.resume();
        assert.equal(await this.#bounded(status), "0", "the status of a snapshot");
      }
    } finally {
      session.destroy();
    }
    await this.#written(this.#prng.below(stallBytesMax));
  }
}

const startSoak = async (dir: string, prng: Prng): Promise<Soak> => {
  const flags = [
    `--quota-backend-bytes=${2 * fileBytesMax}`,
    "--snapshot-count=2000",
    "--snapshot-catchup-entries=100",
  ];
  const options = await optionsWithFixedIds(ourCommand(), join(dir, "member"), [...flags, ...longTimeoutFlags]);
  return new Soak(await Member.start(options), prng);
};

const long = { skip: skipUnlessLong };

test("the page census finds a free page that is in use, listed twice or lost", long, async (t) => {
  const soak = await startSoak(temporaryDirOf(t), new Prng(chooseSeed()));
  await soak.loadAndKill(3 * compactionBytes);
  await soak.restartAndCompare();
  await soak.member.stopCleanly();
  const { rootPage, leaked, freeEntryOffsets } = takeCensus(soak.dbPath);
  const [first, second] = freeEntryOffsets;
  assert.ok(first !== undefined && second !== undefined, "the free list has two entries");
  const censusWith = async (entries: readonly (readonly [number, number])[]): Promise<Census> => {
    const path = `${soak.dbPath}.altered`;
    copyFileSync(soak.dbPath, path);
    const file = await open(path, "r+");
    for (const [at, page] of entries) await file.write(new BigUint64Array([BigInt(page)]), 0, 8, at);
    await file.close();
    return takeCensus(path);
  };
  await assert.rejects(censusWith([[first, rootPage]]), { message: `page ${rootPage} is both free and in use` });
  const file = await open(soak.dbPath);
  const freePage = Number((await file.read(Buffer.alloc(8), 0, 8, first)).buffer.readBigUInt64LE());
  await file.close();
  await assert.rejects(censusWith([[second, freePage]]), { message: `page ${freePage} is free twice` });
  assert.equal((await censusWith([[first, 0]])).leaked, leaked + 1);
});

test("the free list stays intact and the file stops growing under churn, slow readers and kills", long, async (t) => {
  const seed = chooseSeed();
  const prng = new Prng(seed);
  const soak = await startSoak(temporaryDirOf(t), prng);
  t.after(() => soak.member.kill());
  const durationMs = Number(process.env["SOAK_MINUTES"] ?? 60) * 60_000;
  const startMs = performance.now();
  const fileSizes: number[] = [];
  const check = (): void => {
    const { pageBytes, pages, used, free, leaked } = takeCensus(soak.dbPath);
    const seconds = Math.round((performance.now() - startMs) / 1000);
    const writtenMib = Math.round(soak.writtenBytes / mib);
    console.log(JSON.stringify({ seed, seconds, writtenMib, ...soak.counts, pages, used, free, leaked }));
    assert.equal(leaked, 0, "pages that are neither in use nor free");
    assert.ok(pages * pageBytes <= fileBytesMax, `the file has ${pages} pages`);
    fileSizes.push(pages * pageBytes);
  };
  while (performance.now() - startMs < durationMs || soak.writtenBytes < 2 * settlingBytes) {
    await soak.loadAndKill(prng.below(prng.oneIn(2) ? roundBytesMax : stallBytesMax));
    check();
    await soak.restartAndCompare();
  }
  await soak.member.stopCleanly();
  check();
  assert.ok(soak.counts.compactions > 0 && soak.counts.stalledReaders > 0, "the run is too short");
  const [halfway, last] = [fileSizes[fileSizes.length >> 1]!, fileSizes.at(-1)!];
  assert.ok(
    last <= lateGrowthMax * halfway,
    `the file grew from ${halfway} to ${last} bytes in the second half of the run`,
  );
});
