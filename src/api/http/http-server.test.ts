import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { WebSocket } from "ws";
import { copyOf, silentLogger } from "../../platform/base/index.js";
import { createTemporaryDir } from "../../platform/base/temporary-dir.test-support.js";
import type { HttpRequest, HttpResponse, StreamBody } from "./exchange.js";
import { HttpServer } from "./http-server.js";
import { UnsentBytes, unsentBytesDefaults } from "./unsent-bytes.js";
import { loadUws, type Uws } from "./uws.js";

/** A server under test, with a handler for each path. */
class TestServer {
  readonly name: string;
  readonly routes = new Map<string, (request: HttpRequest) => HttpResponse | Promise<HttpResponse>>();
  readonly unsent = new UnsentBytes({ ...unsentBytesDefaults, bytesMax: 2 << 20 });
  readonly #path: string;
  readonly #server: HttpServer;

  constructor(name: string, uws: Uws | undefined) {
    this.name = name;
    this.#path = join(dir, name);
    const handlers = {
      handle: (request: HttpRequest) => this.routes.get(request.path)!(request),
      bodyOf: ({ path }: { path: string }) => (path.startsWith("/pieces") ? ("pieces" as const) : ("whole" as const)),
      acceptsWebSocket: ({ path }: HttpRequest) => path === "/pieces/socket",
    };
    this.#server = new HttpServer({ uws, handlers, logger: silentLogger, unsent: this.unsent, bodyBytesMax: 1 << 20 });
  }

  listen(): Promise<void> {
    return this.#server.listen(this.#path);
  }

  close(): void {
    this.#server.close();
  }

  read(request: string): Reader {
    return new Reader(this.#path, request);
  }

  openWebSocket(path: string): WebSocket {
    return new WebSocket(`ws+unix:${this.#path}:${path}`);
  }
}

const dir = createTemporaryDir();
const uws = loadUws();
const servers = [new TestServer("node", undefined), ...(typeof uws === "string" ? [] : [new TestServer("uws", uws)])];

before(() => Promise.all(servers.map((server) => server.listen())));

after(() => {
  for (const server of servers) server.close();
  rmSync(dir, { recursive: true });
});

/** Makes a test fail instead of hanging. */
const withTimeout = { timeout: 600_000 };

/** A client that buffers everything it receives. */
class Reader {
  readonly socket: Socket;
  readonly #chunks: Buffer[] = [];
  #wake: () => void = () => {};
  isClosed = false;
  length = 0;

  constructor(path: string, request: string) {
    this.socket = connect(path);
    this.socket.write(request);
    this.socket.on("data", (chunk) => {
      this.#chunks.push(chunk);
      this.length += chunk.length;
      this.#wake();
    });
    this.socket.on("close", () => {
      this.isClosed = true;
      this.#wake();
    });
  }

  get bytes(): Buffer {
    return Buffer.concat(this.#chunks);
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      assert.ok(!this.isClosed, "the connection was closed");
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }
}

/** Strictly decodes the body of a chunked response. Returns undefined if it is incomplete. */
function chunkedBody(bytes: Buffer): Buffer | undefined {
  const parts: Buffer[] = [];
  for (let at = bytes.indexOf("\r\n\r\n") + 4; ;) {
    const lineEnd = bytes.indexOf("\r\n", at);
    if (lineEnd < 0) return undefined;
    const line = bytes.subarray(at, lineEnd).toString("latin1");
    assert.match(line, /^[0-9a-f]+$/i, `no chunk begins at ${at}`);
    const end = lineEnd + 2 + Number.parseInt(line, 16);
    if (bytes.length < end + 2) return undefined;
    assert.equal(bytes.subarray(end, end + 2).toString("latin1"), "\r\n", `no chunk ends at ${end}`);
    if (end === lineEnd + 2) return Buffer.concat(parts);
    parts.push(bytes.subarray(lineEnd + 2, end));
    at = end + 2;
  }
}

/** Splits a stream's body into its length-prefixed messages. */
function messagesOf(body: Buffer): Buffer[] {
  const messages: Buffer[] = [];
  for (let at = 0; at < body.length;) {
    const end = at + 4 + body.readUInt32BE(at);
    assert.ok(end <= body.length, `the message at ${at} is truncated`);
    messages.push(body.subarray(at + 4, end));
    at = end;
  }
  return messages;
}

/** Returns lines of varied lengths, including some that end exactly at a socket buffer boundary. */
function lineOf(index: number): Buffer {
  const line = Buffer.alloc(1 + ((index * 37_633) % 300_000), 97 + (index % 26));
  line[line.length - 1] = 0x0a;
  return line;
}

/** Defines a test for each server implementation. */
function testEachServer(name: string, options: { timeout?: number }, run: (server: TestServer) => Promise<void>): void {
  for (const server of servers) test(`${server.name}: ${name}`, options, () => run(server));
}

testEachServer("delivers WebSocket messages that exceed the socket's buffer unchanged", withTimeout, async (server) => {
  const texts = [20_000, 3 << 20, 10, 1 << 20].map((bytes) => Buffer.alloc(bytes, "abcdefg"));
  const body: StreamBody = (sink) => {
    let next = 0;
    // Each message is written to an idle socket, outside the server's callbacks.
    const step = (): void => {
      if (next === texts.length) sink.end();
      else if (sink.write(copyOf(texts[next++]!))) setImmediate(step);
    };
    sink.onDrain(() => setImmediate(step));
    setImmediate(step);
  };
  server.routes.set("/pieces/socket", () => ({ status: 200, headers: [], body }));
  const received: Buffer[] = [];
  const socket = server.openWebSocket("/pieces/socket").on("message", (message: Buffer) => received.push(message));
  await once(socket, "close");
  assert.deepEqual(
    texts.map((text, i) => received[i]?.equals(text)),
    texts.map(() => true),
  );
});

testEachServer(
  "delivers every message of a stream to a reader that pauses and resumes, with backpressure",
  withTimeout,
  async (server) => {
    const lines = Array.from({ length: 80 }, (_, index) => lineOf(index));
    let drains = 0;
    server.routes.set("/lines", () => ({
      status: 200,
      headers: [],
      body: (sink) => {
        let next = 0;
        const step = (): void => {
          while (next < lines.length) if (!sink.write(copyOf(lines[next++]!))) return;
          sink.end();
        };
        sink.onDrain(() => {
          drains++;
          // Resume outside the callback, as a producer on another thread would.
          setImmediate(step);
        });
        step();
      },
    }));
    const reader = server.read("GET /lines HTTP/1.1\r\nHost: x\r\n\r\n");
    reader.socket.on("data", () => {
      reader.socket.pause();
      setImmediate(() => setImmediate(() => reader.socket.resume()));
    });
    const whole = lines.reduce((sum, line) => sum + line.length, 0);
    await reader.until(() => reader.length > whole && chunkedBody(reader.bytes) !== undefined);
    const got = messagesOf(chunkedBody(reader.bytes)!);
    assert.deepEqual(
      got.map(({ length }) => length),
      lines.map(({ length }) => length),
    );
    assert.ok(Buffer.concat(got).equals(Buffer.concat(lines)));
    assert.ok(drains > 10, `${drains} times`);
    reader.socket.destroy();
  },
);

testEachServer(
  "delivers the last chunk of a stream to a paused reader, even though no further write follows",
  withTimeout,
  async (server) => {
    const line = Buffer.alloc(1 << 20, "x");
    server.routes.set("/line", () => ({ status: 200, headers: [], body: (sink) => void sink.write(copyOf(line)) }));
    const reader = server.read("GET /line HTTP/1.1\r\nHost: x\r\n\r\n");
    reader.socket.pause();
    while (server.unsent.total === 0) await new Promise((resolve) => setImmediate(resolve));
    reader.socket.resume();
    await reader.until(() => reader.length > line.length);
    reader.socket.destroy();
  },
);

testEachServer(
  "delivers large responses to a reader that pauses and resumes, and keeps the connection open",
  withTimeout,
  async (server) => {
    const body = Buffer.alloc(3 << 20, "abcdefg");
    server.routes.set("/long", () => ({ status: 200, headers: [], body: copyOf(body) }));
    const request = "GET /long HTTP/1.1\r\nHost: x\r\n\r\n";
    const reader = server.read(request);
    reader.socket.on("data", () => {
      reader.socket.pause();
      setImmediate(() => reader.socket.resume());
    });
    for (let round = 1; round <= 3; round++) {
      await reader.until(
        () => reader.length >= round * body.length && reader.bytes.subarray(-7).equals(body.subarray(-7)),
      );
      if (round < 3) reader.socket.write(request);
    }
    reader.socket.destroy();
    const head = reader.bytes.indexOf("\r\n\r\n") + 4;
    assert.equal(reader.length, 3 * (head + body.length));
    assert.ok(reader.bytes.subarray(head, head + body.length).equals(body));
  },
);

testEachServer(
  "limits the buffering of large unread responses, but still sends small ones",
  withTimeout,
  async (server) => {
    const body = Buffer.alloc(3 << 20, "x");
    server.routes.set("/kept", () => ({ status: 200, headers: [], body: copyOf(body) }));
    server.routes.set("/short", () => ({ status: 200, headers: [], body: "short" }));
    const readers: Reader[] = [];
    let rejected = 0;
    while (rejected === 0) {
      const reader = server.read("GET /kept HTTP/1.1\r\nHost: x\r\n\r\n");
      readers.push(reader);
      await reader.until(() => reader.length > 0);
      reader.socket.pause();
      if (reader.bytes.includes("too many requests")) rejected++;
      assert.ok(readers.length < 10);
    }
    assert.ok(server.unsent.total > 4 << 20 && server.unsent.total <= 11 << 20, `${server.unsent.total}`);
    const short = server.read("GET /short HTTP/1.1\r\nHost: x\r\n\r\n");
    await short.until(() => short.bytes.includes("short"));
    readers[0]!.socket.resume();
    await readers[0]!.until(() => readers[0]!.length > body.length);
    for (const { socket } of [...readers, short]) socket.destroy();
    while (server.unsent.total > 0) await new Promise((resolve) => setImmediate(resolve));
  },
);

testEachServer("buffers a streamed body until a delayed handler reads it", withTimeout, async (server) => {
  let resume = (): void => {};
  const waits = new Promise<void>((resolve) => (resume = resolve));
  server.routes.set("/pieces/early", async (request) => {
    await waits;
    const chunks: Buffer[] = [];
    await new Promise<void>((resolve) => {
      request.onBody((chunk, isLast) => {
        chunks.push(Buffer.from(chunk));
        if (isLast) resolve();
      });
    });
    return { status: 200, headers: [], body: `[${Buffer.concat(chunks).toString()}]` };
  });
  server.routes.set("/other", () => ({ status: 200, headers: [], body: "other" }));
  const head = "POST /pieces/early HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n";
  const reader = server.read(`${head}5\r\nhello\r\n`);
  await new Promise((resolve) => reader.socket.write("6\r\n world\r\n0\r\n\r\n", resolve));
  // Once a later request has its response, the server has read this body.
  const other = server.read("GET /other HTTP/1.1\r\nHost: x\r\n\r\n");
  await other.until(() => other.bytes.includes("other"));
  resume();
  await reader.until(() => reader.bytes.includes("[hello world]"));
  for (const { socket } of [reader, other]) socket.destroy();
});

testEachServer("ignores an offer to upgrade the protocol, and still reads the body", withTimeout, async (server) => {
  server.routes.set("/offer", (request) => ({
    status: 200,
    headers: [],
    body: `${request.header("upgrade")} ${Buffer.from(request.body).toString()};`,
  }));
  const head = "POST /offer HTTP/1.1\r\nHost: x\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n";
  const reader = server.read(`${head}Content-Length: 5\r\n\r\nhello`);
  await reader.until(() => reader.bytes.includes("h2c hello;"));
  reader.socket.write(`${head}Transfer-Encoding: chunked\r\n\r\n5\r\nworld\r\n`);
  reader.socket.write("0\r\n\r\n");
  await reader.until(() => reader.bytes.includes("h2c world;"));
  reader.socket.destroy();
});

testEachServer(
  "decodes request headers as Latin-1 and encodes response headers as UTF-8",
  withTimeout,
  async (server) => {
    server.routes.set("/bytes", (request) => ({
      status: 200,
      headers: [["X-Origin", Buffer.from(request.header("origin"), "latin1").toString()]],
      body: "done",
    }));
    const reader = server.read("GET /bytes HTTP/1.1\r\nHost: x\r\nOrigin: a\u20acb\r\nOrigin: second\r\n\r\n");
    await reader.until(() => reader.bytes.includes("done"));
    assert.ok(reader.bytes.includes("X-Origin: a\u20acb\r\n"), reader.bytes.toString());
    reader.socket.destroy();
  },
);

testEachServer("honors Connection: close", withTimeout, async (server) => {
  server.routes.set("/last", (request) => ({ status: 200, headers: [], body: `[${request.header("host")}]` }));
  const reader = server.read("GET /last HTTP/1.1\r\nHost: :\r\nConnection: close\r\n\r\n");
  await reader.until(() => reader.bytes.includes("[:]"));
  while (!reader.isClosed) await new Promise((resolve) => reader.socket.once("close", resolve));
});

test("Node's server accepts 1 MiB of headers", withTimeout, async () => {
  const server = servers[0]!;
  server.routes.set("/long", (request) => ({ status: 200, headers: [], body: `${request.header("cookie").length};` }));
  const reader = server.read(`GET /long HTTP/1.1\r\nHost: x\r\nCookie: ${"x".repeat(1 << 20)}\r\n\r\n`);
  await reader.until(() => reader.bytes.includes(`${1 << 20};`));
  reader.socket.destroy();
});

/** Longer than uWebSockets.js's built-in idle timeout. */
const longMs = 14_000;
const waitPastIdleTimeout = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, longMs));

describe("a client may pause for a long time", { ...withTimeout, concurrency: true }, () => {
  testEachServer("while sending its body or reading the response", withTimeout, async (server) => {
    const long = Buffer.alloc(4 << 20, "y");
    server.routes.set("/echo", ({ body }) => ({ status: 200, headers: [], body }));
    server.routes.set("/slow", () => ({ status: 200, headers: [], body: copyOf(long) }));
    const sender = server.read("POST /echo HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhello");
    const reader = server.read("GET /slow HTTP/1.1\r\nHost: x\r\n\r\n");
    await reader.until(() => reader.length > 0);
    reader.socket.pause();
    await waitPastIdleTimeout();
    sender.socket.write("world");
    reader.socket.resume();
    await sender.until(() => sender.bytes.includes("helloworld"));
    await reader.until(() => reader.length > long.length);
    for (const { socket } of [sender, reader]) socket.destroy();
  });

  testEachServer("while sending a request stream or reading a response stream", withTimeout, async (server) => {
    const received: string[] = [];
    const long = Buffer.alloc(4 << 20, "y");
    server.routes.set("/pieces/answers", () => ({
      status: 200,
      headers: [],
      body: (sink) => void sink.write(copyOf(long)),
    }));
    // Write small parts until one blocks, so that the remainder is buffered only by uWebSockets.js.
    server.routes.set("/pieces/parts", () => ({
      status: 200,
      headers: [],
      body: (sink) => {
        const step = (): void => void (sink.write(Buffer.alloc(12 << 10, "z")) && setImmediate(step));
        step();
      },
    }));
    server.routes.set("/pieces/requests", (request) => ({
      status: 200,
      headers: [],
      body: (sink) =>
        request.onBody((chunk) => {
          received.push(Buffer.from(chunk).toString());
          sink.write(Buffer.from("response"));
        }),
    }));
    const head = "HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n";
    const sender = server.read(`POST /pieces/requests ${head}1\r\na\r\n`);
    const reader = server.read(`POST /pieces/answers ${head}`);
    const blockedReader = server.read(`POST /pieces/parts ${head}0\r\n\r\n`);
    blockedReader.socket.pause();
    await reader.until(() => reader.length > 0);
    reader.socket.pause();
    await waitPastIdleTimeout();
    assert.ok(!blockedReader.isClosed);
    blockedReader.socket.resume();
    await blockedReader.until(() => blockedReader.length > 12 << 10);
    sender.socket.write("1\r\nb\r\n");
    reader.socket.resume();
    await sender.until(() => sender.bytes.toString().split("response").length === 3);
    assert.equal(received.join(""), "ab");
    await reader.until(() => reader.length > long.length);
    for (const { socket } of [sender, reader, blockedReader]) socket.destroy();
  });
});
