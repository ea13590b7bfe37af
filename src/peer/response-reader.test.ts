import assert from "node:assert/strict";
import { test } from "node:test";
import { HttpResponseError, ResponseReader } from "./response-reader.js";

const read = (text: string, splitBytes: number): { reader: ResponseReader; body: string } => {
  const bytes = Buffer.from(text);
  let body = "";
  const reader = new ResponseReader((_bytes, start, end) => (body += bytes.toString("latin1", start, end)));
  for (let at = 0; at < bytes.length; at += splitBytes) reader.read(bytes, at, Math.min(bytes.length, at + splitBytes));
  return { reader, body };
};

test("reassembles the body however the response is split", () => {
  const chunked = "HTTP/1.1 200 OK\r\nX-A: b:c\r\nTransfer-Encoding: chunked\r\n\r\n";
  const withLength = "HTTP/1.1 412 Precondition Failed\r\ncontent-length: 4\r\n\r\n";
  for (let splitBytes = 1; splitBytes < 100; splitBytes++) {
    const stream = read(`${chunked}3\r\nabc\r\n0000000A\r\n\r\n34567890\r\n`, splitBytes);
    assert.deepEqual([stream.body, stream.reader.isEnded], ["abc\r\n34567890", false]);
    assert.deepEqual(stream.reader.head, { status: 200, headers: { "x-a": "b:c", "transfer-encoding": "chunked" } });
    assert.equal(read(`${chunked}1\r\na\r\n0\r\n\r\n`, splitBytes).reader.isEnded, true);
    const rejection = read(`${withLength}gonemore`, splitBytes);
    assert.deepEqual([rejection.body, rejection.reader.isEnded, rejection.reader.head?.status], ["gone", true, 412]);
  }
  assert.equal(read("HTTP/1.1 204 No Content\r\nContent-Length: 0\r\n\r\n", 7).reader.isEnded, true);
  assert.deepEqual(read("HTTP/1.0 200 OK\r\n\r\nall", 7).body, "all");
});

test("rejects malformed responses without buffering unbounded input", () => {
  const chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
  for (const text of ["SSH-2.0\r\n\r\n", "x".repeat(70_000), `${chunked}x\r\n`, `${chunked}${"0".repeat(100)}`])
    for (const splitBytes of [1, 50, 100_000]) assert.throws(() => read(text, splitBytes), HttpResponseError);
});
