/**
 * Checks how HTTP/1.x responses are framed on the socket. Many clients parse a stream chunk by chunk, and process a
 * chunk only when it is complete.
 */
import assert from "node:assert/strict";
import { connect, type Socket } from "node:net";
import { after, before, describe, test } from "node:test";
import { join } from "node:path";
import {
  base64,
  freePorts,
  HttpClient,
  Member,
  ourCommand,
  temporaryDir,
  type TemporaryDir,
} from "../support/index.js";

/** Test timeout, which only guards against hangs. */
const within = { timeout: 600_000 };

let dir: TemporaryDir;
let member: Member;

before(async () => {
  dir = await temporaryDir();
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  member = await Member.start({ command: ourCommand(), dataDir: join(dir.path, "d"), clientPort, peerPort });
});

after(async () => {
  await member.stop();
  await dir.remove();
});

const post = async (path: string, body: object): Promise<string> => {
  const client = new HttpClient(member.port);
  const reply = await client.send({ method: "POST", path, body: Buffer.from(JSON.stringify(body)) });
  client.close();
  assert.equal(reply.status, 200, reply.body.toString());
  return reply.body.toString();
};

const requestOf = (path: string, body: object | undefined, version = "1.1"): string => {
  const text = body === undefined ? "" : JSON.stringify(body);
  const method = body === undefined ? "GET" : "POST";
  return `${method} ${path} HTTP/${version}\r\nHost: x\r\nContent-Length: ${text.length}\r\n\r\n${text}`;
};

/** Sends a raw request and reads the response bytes as they arrive. */
class RawResponse {
  readonly socket: Socket;
  #bytes = Buffer.alloc(0);
  #isOver = false;
  #wake: () => void = () => {};

  constructor(request: string) {
    this.socket = connect({ port: member.port, host: "127.0.0.1", allowHalfOpen: true });
    this.socket.write(request);
    this.socket.on("data", (data) => {
      this.#bytes = Buffer.concat([this.#bytes, data]);
      this.#wake();
    });
    for (const event of ["end", "error", "close"]) {
      this.socket.on(event, () => {
        this.#isOver = true;
        this.#wake();
      });
    }
  }

  /** Reads up to and including `mark`. */
  async upTo(mark: string): Promise<string> {
    for (;;) {
      const at = this.#bytes.indexOf(mark);
      if (at >= 0) return this.readBytes(at + mark.length);
      await this.#more();
    }
  }

  async readBytes(length: number): Promise<string> {
    while (this.#bytes.length < length) await this.#more();
    const taken = this.#bytes.subarray(0, length).toString("latin1");
    this.#bytes = this.#bytes.subarray(length);
    return taken;
  }

  /** Returns the next chunk's data, once its final CRLF has arrived. */
  async chunk(): Promise<string> {
    const size = Number.parseInt(await this.upTo("\r\n"), 16);
    const data = await this.readBytes(size + 2);
    assert.equal(data.slice(-2), "\r\n");
    return data.slice(0, -2);
  }

  /** Reads until the server closes the connection. */
  async rest(): Promise<string> {
    while (!this.#isOver) await new Promise<void>((resolve) => (this.#wake = resolve));
    return this.readBytes(this.#bytes.length);
  }

  async #more(): Promise<void> {
    assert.ok(!this.#isOver, `the server closed the connection after ${this.#bytes.toString("latin1", 0, 500)}`);
    await new Promise<void>((resolve) => (this.#wake = resolve));
  }
}

const watch = (key: string): object => ({ create_request: { key: base64(key) } });

/** Returns whether a string is exactly one complete stream message. */
const isMessage = (text: string): boolean => text.endsWith("}\n") && "result" in (JSON.parse(text) as object);

test("a watch response of any size is sent immediately as one complete chunk", within, async () => {
  const response = new RawResponse(requestOf("/v3/watch", watch("chunk")));
  assert.match(await response.upTo("\r\n\r\n"), /\r\ntransfer-encoding: chunked\r\n/i);
  assert.match(await response.chunk(), /"created":true/);
  for (const bytes of [1, 10_000, 20_000, 1_000_000]) {
    await post("/v3/kv/put", { key: base64("chunk"), value: base64("v".repeat(bytes)) });
    // No later write follows that could flush the end of this chunk.
    const message = await response.chunk();
    assert.ok(isMessage(message) && message.length > bytes, `a chunk of ${message.length} bytes for ${bytes}`);
  }
  response.socket.destroy();
});

test("responses of all other streams are also sent as one complete chunk", within, async () => {
  await post("/v3/lease/grant", { ID: "5", TTL: "1000" });
  await post("/v3/election/campaign", { name: base64("e"), lease: "5", value: base64("w".repeat(50_000)) });
  const streams: [path: string, body: object][] = [
    ["/v3/lease/keepalive", { ID: "5" }],
    ["/v3/election/observe", { name: base64("e") }],
    ["/v3/maintenance/snapshot", {}],
  ];
  for (const [path, body] of streams) {
    const response = new RawResponse(requestOf(path, body));
    await response.upTo("\r\n\r\n");
    const message = await response.chunk();
    assert.ok(isMessage(message), `${path}: ${message.slice(0, 200)}`);
    response.socket.destroy();
  }
});

test("an HTTP/1.0 client gets an unchunked stream that ends when the connection closes", within, async () => {
  const endless = new RawResponse(requestOf("/v3/watch", watch("old"), "1.0"));
  const head = await endless.upTo("\r\n\r\n");
  assert.match(head, /^HTTP\/1\.0 200 OK\r\n/);
  assert.doesNotMatch(head, /transfer-encoding/i);
  assert.ok(isMessage(await endless.upTo("\n")));
  endless.socket.destroy();
  const finite = new RawResponse(requestOf("/v3/lease/keepalive", { ID: "5" }, "1.0"));
  await finite.upTo("\r\n\r\n");
  assert.ok(isMessage(await finite.rest()));
});

test("accepts long request headers, such as tokens and cookies", within, async () => {
  const client = new HttpClient(member.port);
  for (const bytes of [4_000, 10_000, 30_000]) {
    const headers = { Cookie: "c".repeat(bytes), Authorization: "t".repeat(bytes) };
    const path = `/version?${"q".repeat(bytes)}`;
    const { status, body } = await client.send({ method: "GET", path, headers });
    assert.equal(status, 200, `${bytes} bytes: ${body.toString()}`);
  }
  client.close();
});

describe("a client that half-closes after its request", within, () => {
  const closing = (path: string, body?: object): RawResponse => {
    const response = new RawResponse(requestOf(path, body));
    response.socket.end();
    return response;
  };

  test("gets the response, and then the connection closes", async () => {
    const calls: [path: string, body: object | undefined, wanted: RegExp][] = [
      ["/metrics", undefined, /^HTTP\/1\.1 200 OK\r\n[^]*\n# TYPE [^]*\n$/],
      ["/health", undefined, /"health":"true"/],
      ["/v3/kv/put", { key: base64("half"), value: base64("x") }, /"revision"/],
      ["/v3/kv/range", { key: base64("half") }, /"kvs"/],
      ["/v3/lease/keepalive", { ID: "5" }, /"result"[^]*\r\n0\r\n\r\n$/],
      ["/v3/maintenance/snapshot", {}, /"result"[^]*\r\n0\r\n\r\n$/],
    ];
    for (const [path, body, wanted] of calls) assert.match(await closing(path, body).rest(), wanted, path);
  });

  test("cancels calls that could block forever", async () => {
    await post("/v3/lock/lock", { name: base64("held"), lease: "5" });
    const lock = await closing("/v3/lock/lock", { name: base64("held") }).rest();
    assert.match(lock, /^HTTP\/1\.1 499 [^]*\{"code":1,"message":"context canceled"\}$/);
    await closing("/v3/watch", watch("half")).rest();
  });
});
