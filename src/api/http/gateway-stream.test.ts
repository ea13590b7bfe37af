/** Tests the gateway's response streams: their HTTP status, and backpressure from a slow client. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CallBatchReader, CallKind, ReplyBatchWriter, ReplyKind } from "../../platform/native/index.js";
import { encodeSnapshotResponse, methods } from "../../proto/index.js";
import { CallClient } from "./call-client.js";
import type { BodySink, HttpRequest, HttpResponse } from "./exchange.js";
import { GatewayStream } from "./gateway-stream.js";

const method = methods.find(({ path }) => path === "/etcdserverpb.Maintenance/Snapshot")!;
const nextIteration = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** Plays both ends of a call: the main thread and the HTTP client. */
class Harness implements BodySink {
  readonly recordKinds: number[] = [];
  readonly lines: string[] = [];
  /** Whether the client keeps up with what it is sent. */
  isReading = true;
  isEnded = false;
  drained: () => void = () => {};
  disconnect: () => void = () => {};
  readonly #client: CallClient;
  readonly stream: GatewayStream;

  constructor() {
    const submit = (bytes: Uint8Array, length: number): boolean => {
      const reader = new CallBatchReader();
      for (reader.reset(bytes, length); reader.next();) this.recordKinds.push(reader.kind);
      return true;
    };
    this.#client = new CallClient(submit, { callsMax: 10 });
    const request: HttpRequest = {
      ...{ method: "POST", path: "/v3/maintenance/snapshot", query: "", body: new Uint8Array(0) },
      header: () => "",
      onBody: () => {},
      onDisconnect: (callback) => void (this.disconnect = callback),
    };
    const call = { method: 3, flags: 2, metadata: [], message: new Uint8Array(0) };
    this.stream = new GatewayStream(this.#client, method, call, request);
  }

  write(chunk: Uint8Array): boolean {
    this.lines.push(Buffer.from(chunk).toString());
    return this.isReading;
  }
  onDrain(callback: () => void): void {
    this.drained = callback;
  }
  end(): void {
    this.isEnded = true;
  }

  /** Delivers a message from the main thread, optionally requesting a writable notification. */
  message(wantsWritable: boolean): void {
    const replies = new ReplyBatchWriter();
    const bytes = encodeSnapshotResponse({ version: "3.7.0" });
    const at = replies.begin(this.stream.call.id, ReplyKind.Message, bytes.length);
    replies.bytes.set(bytes, at);
    replies.finish(at + bytes.length, wantsWritable);
    this.#client.receive(replies.bytes, 0, replies.length);
  }
  endCall(code: number, text: string): void {
    const replies = new ReplyBatchWriter();
    replies.status(this.stream.call.id, code, text);
    this.#client.receive(replies.bytes, 0, replies.length);
  }

  /** Waits for the response and starts its body. */
  async startResponse(): Promise<HttpResponse> {
    const response = (await this.stream.response)!;
    if (typeof response.body === "function") response.body(this);
    return response;
  }
}

const line = '{"result":{"version":"3.7.0"}}\n';

test("notifies the main thread that the stream is writable only after the client has drained it", async () => {
  const harness = new Harness();
  await nextIteration();
  assert.deepEqual(harness.recordKinds.splice(0), [CallKind.Call]);
  harness.message(true);
  await nextIteration();
  assert.deepEqual(harness.recordKinds, [], "the response has not started");
  await harness.startResponse();
  await nextIteration();
  assert.deepEqual([harness.lines.splice(0), harness.recordKinds.splice(0)], [[line], [CallKind.Writable]]);
  harness.isReading = false;
  harness.message(false);
  harness.message(true);
  await nextIteration();
  assert.deepEqual([harness.lines.splice(0), harness.recordKinds], [[line, line], []]);
  harness.drained();
  await nextIteration();
  assert.deepEqual(harness.recordKinds.splice(0), [CallKind.Writable]);
  harness.drained();
  await nextIteration();
  assert.deepEqual(harness.recordKinds, [], "no notification was requested");
});

test("an error sets the HTTP status only if it precedes the first message", async () => {
  const early = new Harness();
  early.endCall(14, "etcdserver: no leader");
  assert.equal((await early.startResponse()).status, 503);
  assert.deepEqual([early.lines, early.isEnded], [['{"error":{"code":14,"message":"etcdserver: no leader"}}\n'], true]);
  const late = new Harness();
  late.message(false);
  assert.equal((await late.startResponse()).status, 200);
  late.endCall(14, "etcdserver: no leader");
  assert.deepEqual(late.lines, [line, ...early.lines]);
  const empty = new Harness();
  empty.endCall(0, "");
  assert.equal((await empty.startResponse()).status, 200);
  assert.deepEqual([empty.lines, empty.isEnded], [[], true]);
});

test("cancels the call and stops writing when the client disconnects", async () => {
  const harness = new Harness();
  harness.message(false);
  await harness.startResponse();
  await nextIteration();
  harness.recordKinds.length = 0;
  harness.disconnect();
  await nextIteration();
  assert.deepEqual(harness.recordKinds, [CallKind.Cancel]);
  harness.message(true);
  assert.deepEqual(harness.lines, [line]);
});
