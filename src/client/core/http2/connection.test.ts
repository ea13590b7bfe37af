/** Runs the HTTP/2 client against Node's server, which compresses headers and enforces flow control. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerHttp2Stream, type ServerOptions } from "node:http2";
import { connect, createServer as createTcpServer, type AddressInfo, type Server, type Socket } from "node:net";
import { test, type TestContext } from "node:test";
import { GrpcCode, type EtcdError } from "../../../proto/errors/index.js";
import { grpcHeaders } from "../address.js";
import { isOutcomeUnknown, isTransient } from "../failures.js";
import { framed, MessageReader } from "../grpc-messages.js";
import { GrpcStream } from "../grpc-stream.js";
import { Connection } from "./connection.js";
import { encodeHeaders } from "./hpack.js";

async function connectTo(t: TestContext, server: Server): Promise<Connection> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  const connection = new Connection(connect((server.address() as AddressInfo).port, "127.0.0.1"));
  t.after(() => {
    connection.destroy(new Error("done"));
    server.close();
  });
  await connection.ready;
  return connection;
}

function serve(t: TestContext, handle: (stream: ServerHttp2Stream, note: string) => void, options: ServerOptions = {}) {
  const server = createServer(options).on("stream", (stream, headers) =>
    handle(
      stream.on("error", () => {}),
      String(headers["note"]),
    ),
  );
  // An HTTP/2 server is a node:net server.
  return connectTo(t, server as unknown as Server);
}

function open(connection: Connection, note = ""): GrpcStream {
  const headers = encodeHeaders({ ...grpcHeaders({ host: "test", port: 80, isSecure: false }, "/Test"), note });
  return new GrpcStream("test", (listener) => connection.call(headers, listener, 1 << 30));
}

async function call(connection: Connection, request: Uint8Array, note = ""): Promise<Buffer> {
  const stream = open(connection, note);
  stream.send(request);
  stream.end();
  const messages = [];
  for await (const message of stream.messages()) messages.push(message);
  return Buffer.concat(messages);
}

function respond(stream: ServerHttp2Stream): ServerHttp2Stream {
  stream.respond({}, { waitForTrailers: true });
  return stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
}

test("exchanges large messages through small windows, with padding and few concurrent streams", async (t) => {
  const settings = { initialWindowSize: 5000, maxConcurrentStreams: 2 };
  const connection = await serve(t, (stream) => stream.pipe(respond(stream)), { settings, paddingStrategy: 2 });
  const requests = [0, 1, 16_379, 16_380, 70_000, 5 << 20, 3].map((length, i) => Buffer.alloc(length, `${i}abc`));
  assert.deepEqual(await Promise.all(requests.map((request) => call(connection, request))), requests);
});

test("sends and decodes headers of any length and content, as the server's table fills and evicts", async (t) => {
  const fail = (stream: ServerHttp2Stream, note: string): void =>
    stream.respond({ "grpc-status": "9", "grpc-message": note, server: note.slice(0, 50) }, { endStream: true });
  const connection = await serve(t, fail);
  const printable = String.fromCharCode(...Array.from({ length: 94 }, (_, i) => 33 + i)).replace("%", "");
  const lengths = [1, 126, 127, 128, 254, 255, 256, 40_000, ...Array.from({ length: 60 }, (_, i) => 300 + (i % 20))];
  // Mostly short codes, or the server would not use Huffman coding.
  for (const message of lengths.map((length) =>
    `${printable}${"aeiou".repeat(9000)}`.slice(length < 300 ? 60 : 0).slice(0, length),
  ))
    await assert.rejects(call(connection, Buffer.alloc(0), message), { code: GrpcCode.FailedPrecondition, message });
});

test("a reader that stops reading stops the server, but not other calls", async (t) => {
  let sentMebibytes = 0;
  const connection = await serve(t, (stream, note) => {
    if (note === "echo") return void stream.pipe(respond(stream));
    const send = (error?: Error | null): void =>
      void (error || stream.write(framed(Buffer.alloc(1 << 20, sentMebibytes++)), send));
    respond(stream);
    send();
  });
  const messages = open(connection).messages();
  await messages.next();
  for (let i = 0; i < 30; i++) await call(connection, Buffer.alloc(1 << 20), "echo");
  assert.ok(sentMebibytes <= 7, `${sentMebibytes} MiB`);
  for (let i = 1; i < 20; i++) assert.equal(((await messages.next()).value as Buffer)[0], i);
  await messages.return();
});

test("knows which failed calls the server cannot have executed", async (t) => {
  const faults: Readonly<Record<string, (stream: ServerHttp2Stream) => void>> = {
    refused: (stream) => stream.close(7),
    reset: (stream) => stream.close(2),
    proxy: (stream) => stream.respond({ ":status": 502 }, { endStream: true }),
    truncated: (stream) => respond(stream).end(framed(Buffer.alloc(9)).subarray(0, 8)),
    unprocessed: (stream) => stream.session!.goaway(0, stream.id! - 2),
  };
  const connection = await serve(t, (stream, note) => faults[note]!(stream));
  const unknown = [];
  for (const name of Object.keys(faults))
    unknown.push(
      await call(connection, Buffer.alloc(0), name).then(String, (error: EtcdError) => isOutcomeUnknown(error)),
    );
  assert.deepEqual(unknown, [false, true, true, true, false]);
  assert.equal(connection.isUsable, false);
});

test("rejects a server that does not speak HTTP/2", async (t) => {
  const server = createTcpServer((socket) =>
    socket
      .on("error", () => {})
      .resume()
      .write("HTTP/1.1 400 Bad Request\r\n\r\n"),
  );
  const connection = await connectTo(t, server);
  assert.deepEqual([await connection.ready, (await connection.closed).message], [false, "http2: frame too large"]);
});

test("reassembles messages however they are split", () => {
  const messages = [3, 0, 11, 0, 1].map((length) => Buffer.alloc(length, length));
  const bytes = Buffer.concat(messages.map((message) => framed(message)));
  for (let size = 1; size <= bytes.length; size++) {
    const [reader, received] = [new MessageReader(11), [] as Uint8Array[]];
    for (let at = 0; at < bytes.length; at += size)
      reader.read(bytes.subarray(at, at + size), { message: (m) => received.push(m) });
    assert.deepEqual([received, reader.isInsideMessage], [messages, false]);
  }
  assert.equal(new MessageReader(10).read(bytes, { message: () => {} })?.code, GrpcCode.ResourceExhausted);
});

test("a small message of a stream does not retain the data that arrived with it", async (t) => {
  const lengths = [100, 10_000, 100];
  const frames = Buffer.concat(lengths.map((length) => framed(Buffer.alloc(length))));
  const connection = await serve(t, (stream) => respond(stream).end(frames));
  for await (const message of open(connection).messages()) {
    assert.equal(message.length, lengths.shift());
    assert.ok(message.buffer.byteLength <= 2 * message.length);
  }
  assert.deepEqual(lengths, []);
});

test("confirms a smaller header table, also when the server shrinks it later", async (t) => {
  for (const headerTableSize of [0, 100, 4096]) {
    const echo = (stream: ServerHttp2Stream): void =>
      stream.session!.settings({ headerTableSize: headerTableSize >> 1 }, () => stream.pipe(respond(stream)));
    const connection = await serve(t, echo, { settings: { headerTableSize } });
    for (const text of "abc") assert.equal(String(await call(connection, Buffer.from(text))), text);
  }
});

test("maps HTTP statuses as gRPC specifies, and skips informational responses", async (t) => {
  const connection = await serve(t, (stream, note) => {
    stream.additionalHeaders({ ":status": 103 });
    stream.respond({ ":status": Number(note), "content-type": "text/html" });
    stream.end("<html>");
  });
  // The status, its code, whether the outcome is unknown, and whether a stream is opened again.
  for (const [status, ...expected] of [
    [200, GrpcCode.Unknown, true, false],
    [400, GrpcCode.Internal, false, false],
    [401, GrpcCode.Unauthenticated, false, false],
    [403, GrpcCode.PermissionDenied, false, false],
    [404, GrpcCode.Unimplemented, false, false],
    [408, GrpcCode.Unknown, true, true],
    [413, GrpcCode.Unknown, false, false],
    [429, GrpcCode.Unavailable, false, true],
    [500, GrpcCode.Unknown, true, true],
    [502, GrpcCode.Unavailable, true, true],
    [503, GrpcCode.Unavailable, true, true],
    [504, GrpcCode.Unavailable, true, true],
  ]) {
    const classify = (error: EtcdError): unknown[] => [error.code, isOutcomeUnknown(error), isTransient(error)];
    assert.deepEqual(await call(connection, Buffer.alloc(0), String(status)).catch(classify), expected, String(status));
  }
});

test("ends the connection with GOAWAY when the server violates RFC 9113 or RFC 7541", async (t) => {
  const frame = (type: number, flags: number, streamId: number, hex: string): Buffer =>
    Buffer.concat([Buffer.of(0, 0, hex.length / 2, type, flags, 0, 0, 0, streamId), Buffer.from(hex, "hex")]);
  const violations: readonly (readonly [what: string, errorCode: number, ...frames: Buffer[]])[] = [
    ["DATA on stream 0", 1, frame(0, 0, 0, "")],
    ["HEADERS on an idle stream", 1, frame(1, 4, 3, "88")],
    ["CONTINUATION on another stream", 1, frame(1, 0, 1, ""), frame(9, 4, 3, "88")],
    ["short RST_STREAM", 6, frame(3, 0, 1, "07")],
    ["short GOAWAY", 6, frame(7, 0, 0, "00000000")],
    ["short PING", 6, frame(6, 0, 0, "00")],
    ["excessive initial window", 3, frame(4, 0, 0, "000480000000")],
    ["small maximum frame size", 1, frame(4, 0, 0, "000500000001")],
    ["empty WINDOW_UPDATE", 1, frame(8, 0, 0, "00000000")],
    ["window overflow", 3, frame(8, 0, 1, "7fffffff")],
    ["late table size update", 9, frame(1, 4, 1, "8820")],
    ["Huffman padding of zeros", 9, frame(1, 4, 1, "088100")],
  ];
  for (const [what, errorCode, ...frames] of violations) {
    const server = createTcpServer((socket) => socket.write(frame(4, 0, 0, "")));
    const accepted = once(server, "connection") as Promise<[Socket]>;
    const failed = assert.rejects(
      open(await connectTo(t, server))
        .messages()
        .next(),
      (error: EtcdError) => isOutcomeUnknown(error),
      what,
    );
    const [socket] = await accepted;
    socket.write(Buffer.concat(frames));
    const goAway = frame(7, 0, 0, String(errorCode).padStart(16, "0"));
    assert.deepEqual(Buffer.concat(await socket.toArray()).subarray(-goAway.length), goAway, what);
    await failed;
  }
});

test("a server that limits streams, as HAProxy does, must prove to be a member before its refusals count", async (t) => {
  const refuse = (stream: ServerHttp2Stream, note: string): void =>
    void stream.session!.ping(Buffer.from(note, "hex"), () => stream.close(7));
  const connection = await serve(t, refuse, { settings: { maxConcurrentStreams: 100 } });
  const isUnknown = (ping: string): Promise<unknown> =>
    call(connection, Buffer.alloc(0), ping).catch((error: EtcdError) => isOutcomeUnknown(error));
  assert.deepEqual([await isUnknown("0000000000000000"), await isUnknown("0106010800030309")], [true, false]);
});
