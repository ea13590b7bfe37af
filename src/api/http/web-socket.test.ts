/** Tests the request that a WebSocket represents (its token, body and end), using a fake socket. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { BodySink, HttpRequest, HttpResponse } from "./exchange.js";
import { UnsentBytes, unsentBytesDefaults } from "./unsent-bytes.js";
import type { UwsWebSocket } from "./uws.js";
import { webSocketBehavior, type SocketData } from "./web-socket.js";

class Socket implements UwsWebSocket<SocketData> {
  readonly sent: string[] = [];
  /** Number of bytes that the client has not read. */
  buffered = 0;
  isClosed = false;
  readonly #data: SocketData;

  constructor(headers: Readonly<Record<string, string>>, bodyUse: SocketData["bodyUse"]) {
    const head: HttpRequest = {
      method: "GET",
      path: "/v3/watch",
      query: "a=b",
      body: new Uint8Array(0),
      header: (name) => headers[name] ?? "",
      onBody: () => {},
      onDisconnect: () => {},
    };
    this.#data = { head, bodyUse };
  }

  getUserData(): SocketData {
    return this.#data;
  }
  send(message: string | Uint8Array): number {
    this.sent.push(Buffer.from(message as Uint8Array).toString());
    return 1;
  }
  sendFirstFragment(message: Uint8Array): void {
    this.sent.push("");
    this.sendFragment(message);
  }
  sendFragment(message: Uint8Array): void {
    this.sent[this.sent.length - 1] += Buffer.from(message).toString();
    this.buffered += message.length;
  }
  sendLastFragment(message: Uint8Array): void {
    this.sendFragment(message);
  }
  getBufferedAmount(): number {
    return this.buffered;
  }
  close(): void {
    this.isClosed = true;
  }
}

const nextIteration = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Opens a socket whose handler records the request and returns `response`. */
function open(
  headers: Readonly<Record<string, string>>,
  { bodyUse = "pieces", response }: { bodyUse?: SocketData["bodyUse"]; response?: HttpResponse } = {},
) {
  const socket = new Socket(headers, bodyUse);
  const requests: HttpRequest[] = [];
  const unsent = new UnsentBytes(unsentBytesDefaults);
  const behavior = webSocketBehavior({
    unsent,
    bodyBytesMax: 100,
    handle: (request) => {
      requests.push(request);
      return Promise.resolve(response);
    },
  });
  behavior.open(socket);
  const feed = (text: string): void =>
    behavior.message(socket, new Uint8Array(Buffer.from(text)).buffer as ArrayBuffer, false);
  return { socket, requests, behavior, feed, unsent };
}

test("reads the token from the subprotocols or, preferably, a cookie, and drops other headers", () => {
  const authorization = (headers: Readonly<Record<string, string>>): string =>
    open(headers).requests[0]!.header("authorization");
  assert.equal(authorization({}), "");
  assert.equal(authorization({ authorization: "Bearer x" }), "");
  assert.equal(authorization({ "sec-websocket-protocol": "Bearer, abc.17" }), "Bearer abc.17");
  assert.equal(authorization({ "sec-websocket-protocol": "Bearer,abc.17  " }), "Bearer abc.17");
  assert.equal(authorization({ "sec-websocket-protocol": "other, Bearer, abc" }), "Bearer abc");
  assert.equal(authorization({ "sec-websocket-protocol": "Bearer" }), "");
  assert.equal(authorization({ cookie: "a=1; token=abc; b=2" }), "Bearer abc");
  assert.equal(authorization({ cookie: 'token="abc"' }), "Bearer abc");
  assert.equal(authorization({ cookie: "mytoken=abc" }), "");
  assert.equal(authorization({ cookie: "token=abc", "sec-websocket-protocol": "Bearer, x" }), "Bearer abc");
  const [request] = open({ origin: "o", host: "h", "grpc-metadata-token": "t" }).requests;
  assert.deepEqual(
    ["origin", "host", "grpc-metadata-token"].map((name) => request!.header(name)),
    ["o", "h", ""],
  );
  assert.deepEqual([request!.method, request!.path, request!.query], ["POST", "/v3/watch", "a=b"]);
});

test("messages become body chunks, and response lines become messages without the newline", async () => {
  let sink: BodySink | undefined;
  const response = { status: 200, headers: [], body: (given: BodySink) => void (sink = given) };
  const { socket, requests, behavior, feed } = open({}, { response });
  const chunks: string[] = [];
  requests[0]!.onBody((chunk, isLast) => chunks.push(`${Buffer.from(chunk).toString()} ${isLast}`));
  feed('{"a":');
  feed("1}");
  assert.deepEqual(chunks, ['{"a": false', "1} false"]);
  await nextIteration();
  let drains = 0;
  sink!.onDrain(() => drains++);
  assert.equal(sink!.write(Buffer.from("one\n")), true);
  socket.buffered = 10;
  assert.equal(sink!.write(Buffer.from("two")), false);
  assert.deepEqual(socket.sent, ["one", "two"]);
  behavior.drain(socket);
  assert.equal(drains, 0, "data is still buffered");
  sink!.end();
  await nextIteration();
  assert.equal(socket.isClosed, false, "closing now would lose buffered data");
  socket.buffered = 0;
  behavior.drain(socket);
  assert.equal(socket.isClosed, true);
});

test("the socket gets a large message at the client's pace, and the next one after it", async () => {
  const large = "0123456789".repeat(200_000);
  const { socket, behavior, unsent } = open({}, { response: { status: 200, headers: [], body: `${large}\nnext` } });
  await nextIteration();
  for (let i = 0; i < 20 && !socket.isClosed; i++) {
    assert.ok(socket.buffered <= 256 << 10);
    socket.buffered = 0;
    behavior.drain(socket);
    await nextIteration();
  }
  assert.deepEqual([socket.sent, socket.isClosed, unsent.total], [[large, "next"], true, 0]);
});

test("buffers messages up to a limit until the handler reads them", () => {
  const { socket, requests, feed } = open({});
  feed('{"a":');
  feed("1}");
  const chunks: string[] = [];
  requests[0]!.onBody((chunk) => chunks.push(Buffer.from(chunk).toString()));
  feed("{}");
  assert.deepEqual(chunks, ['{"a":', "1}", "{}"]);
  assert.equal(socket.isClosed, false);
  const flooded = open({});
  flooded.feed("x".repeat(60));
  assert.equal(flooded.socket.isClosed, false);
  flooded.feed("x".repeat(60));
  assert.equal(flooded.socket.isClosed, true);
});

test("reports a closed socket to disconnect callbacks, including those registered later", async () => {
  const { socket, requests, behavior } = open({}, { response: { status: 200, headers: [], body: "late" } });
  let disconnects = 0;
  requests[0]!.onDisconnect(() => disconnects++);
  behavior.close(socket, 1000, new ArrayBuffer(0));
  requests[0]!.onDisconnect(() => disconnects++);
  assert.equal(disconnects, 2);
  await nextIteration();
  assert.deepEqual(socket.sent, []);
});

test("a single-request call receives the first object, or the invalid input", async () => {
  for (const [messages, body] of [
    [['{"key":', '"a"}{"key":"b"}'], '{"key":"a"}'],
    [["nonsense"], "nonsense"],
  ] as const) {
    const response = { status: 200, headers: [], body: "line\nother\n" };
    const { socket, requests, feed } = open({}, { bodyUse: "whole", response });
    assert.equal(requests.length, 0);
    for (const message of messages) feed(message);
    assert.deepEqual(
      requests.map((request) => Buffer.from(request.body).toString()),
      [body],
    );
    await nextIteration();
    await nextIteration();
    assert.deepEqual([socket.sent, socket.isClosed], [["line", "other"], true]);
  }
});

test("counts a response as unsent until the client has read it or has disconnected", async () => {
  let sink: BodySink | undefined;
  const response: HttpResponse = { status: 200, headers: [], body: (given) => (sink = given) };
  const { socket, behavior, unsent } = open({}, { response });
  await nextIteration();
  socket.buffered = 1004;
  sink!.write(Buffer.alloc(1000));
  socket.buffered += 54;
  sink!.write(Buffer.alloc(50));
  assert.deepEqual([unsent.total, unsent.pending.size], [1050, 1]);
  socket.buffered = 20;
  behavior.drain(socket);
  assert.equal(unsent.total, 50);
  behavior.close(socket, 1006, new ArrayBuffer(0));
  assert.deepEqual([unsent.total, unsent.pending.size], [0, 0]);
});
