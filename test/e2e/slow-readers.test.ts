/**
 * Tests clients that request a lot of data and do not read it. Memory must stay bounded, other clients must be served,
 * and no data may be lost.
 */
import assert from "node:assert/strict";
import http2 from "node:http2";
import { test } from "node:test";
import {
  frame,
  freePorts,
  Member,
  ourCommand,
  anonymousMemoryBytes,
  temporaryDirOf,
  unframe,
  until,
  waitForStorageVersion,
  useManyCores,
} from "../support/index.js";

useManyCores();

const readers = 50;
const keys = 16;
const valueBytes = 1 << 20;
/** Maximum memory growth: 256 MiB of queued replies plus those being built. The clients request 800 MiB in total. */
const growthMax = 500 << 20;

const field = (number: number, bytes: Uint8Array): Buffer => {
  const head: number[] = [(number << 3) | 2];
  let length = bytes.length;
  for (; length > 127; length = Math.floor(length / 128)) head.push((length % 128) | 128);
  return Buffer.concat([Buffer.from([...head, length]), bytes]);
};

class Client {
  readonly #session: http2.ClientHttp2Session;

  constructor(port: number, window = 65_535) {
    this.#session = http2.connect(`http://127.0.0.1:${port}`, { settings: { initialWindowSize: window } });
    this.#session.on("error", () => {});
  }

  /** Sends a request and returns its stream without reading from it. */
  sendRequest(path: string, message: Uint8Array): http2.ClientHttp2Stream {
    const stream = this.#session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      te: "trailers",
    });
    stream.on("error", () => {});
    stream.end(frame(message));
    return stream;
  }

  close(): void {
    this.#session.destroy();
  }
}

const bodyOf = (stream: http2.ClientHttp2Stream): Promise<Buffer> =>
  new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    stream.on("end", () => resolve(Buffer.concat(chunks)));
    stream.on("close", () => reject(new Error("the stream was closed")));
  });

/** Reads a stream to its end, discarding the data, and returns the number of bytes. */
const countBytes = (stream: http2.ClientHttp2Stream): Promise<number> =>
  new Promise((resolve, reject) => {
    let bytes = 0;
    stream.on("data", (chunk: Buffer) => (bytes += chunk.length));
    stream.on("end", () => resolve(bytes));
    stream.on("close", () => reject(new Error(`the stream was closed after ${bytes} bytes`)));
  });

const put = async (client: Client, key: string, value: Uint8Array): Promise<void> => {
  const body = await bodyOf(
    client.sendRequest("/etcdserverpb.KV/Put", Buffer.concat([field(1, Buffer.from(key)), field(2, value)])),
  );
  assert.equal(unframe(body).length, 1, `put ${key}`);
};

test("memory stays bounded with 50 clients that do not read their responses", async (t) => {
  const dir = temporaryDirOf(t);
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const dataDir = `${dir}/data`;
  const member = await Member.start({ command: ourCommand(), dataDir, clientPort, peerPort });
  t.after(() => member.kill());
  await waitForStorageVersion(clientPort);
  const other = new Client(clientPort);
  t.after(() => other.close());
  for (let i = 0; i < keys; i++) await put(other, `big/${i}`, Buffer.alloc(valueBytes, `${i} `));
  const before = anonymousMemoryBytes(member.pid);
  const slow = Array.from({ length: readers }, () => new Client(clientPort));
  t.after(() => slow.forEach((client) => client.close()));
  const range = Buffer.concat([field(1, Buffer.from("big/")), field(2, Buffer.from("big0"))]);
  const streams = slow.map((client) => client.sendRequest("/etcdserverpb.KV/Range", range));
  const memoryGrowth = (): number => anonymousMemoryBytes(member.pid) - before;
  // Send the puts concurrently to save time, because a client that reads nothing for 30 seconds is disconnected.
  for (let i = 0; i < 10; i++)
    await Promise.all(Array.from({ length: 30 }, (_, n) => put(other, "small", Buffer.from(`${i} ${n}`))));
  await until(
    () => memoryGrowth() < growthMax,
    () => `less than ${memoryGrowth() >> 20} MiB of memory`,
  );
  // All clients resume reading at once, because the server chooses the order in which it serves them. Each must get its
  // whole response.
  for (const bytes of await Promise.all(streams.map(countBytes)))
    assert.ok(bytes > keys * valueBytes, `received ${bytes} bytes`);
});
