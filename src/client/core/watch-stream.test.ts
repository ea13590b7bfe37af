/** Orders of watch responses that are rare with a real server. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeWatchRequest, newKeyValue, newResponseHeader, newWatchResponse } from "../../proto/index.js";
import type { WatchRequest, WatchResponse } from "../../proto/index.js";
import type { GrpcStream } from "./grpc-stream.js";
import { WatchBuffer } from "./watch-buffer.js";
import { untilStalled } from "./watch-liveness.js";
import { WatchStream } from "./watch-stream.js";

function response(revision: number, fields: Partial<WatchResponse>, ...eventRevisions: number[]): WatchResponse {
  const events = eventRevisions.map((modRevision) => ({
    type: 0,
    kv: { ...newKeyValue(), modRevision },
    prevKv: undefined,
  }));
  return { ...newWatchResponse(), header: { ...newResponseHeader(), revision }, events, ...fields };
}

function setUp() {
  const sent: WatchRequest["requestUnion"][] = [];
  const stream = new WatchStream({
    send: (bytes) => void sent.push(decodeWatchRequest(bytes).requestUnion),
  } as GrpcStream);
  const add = (startRevision: number) => {
    const buffer = new WatchBuffer({ startRevision }, Infinity);
    const receiver = { restart: () => buffer.restart(), receive: (each: WatchResponse) => buffer.add(each) };
    stream.add(receiver);
    return receiver;
  };
  const ids = (): bigint[] =>
    sent.flatMap((request) => (request?.case === "createRequest" ? [request.value.watchId] : []));
  return { stream, sent, add, ids };
}

test("the response to an earlier progress request does not advance a watch that has yet to replay", () => {
  const { stream, add, ids } = setUp();
  const synced = add(0);
  stream.handle(response(9, { created: true, watchId: ids()[0]! }));
  stream.requestProgress();
  const replaying = add(3);
  stream.handle(response(12, { created: true, watchId: ids()[1]! }));
  stream.handle(response(12, { watchId: -1n }));
  assert.deepEqual([synced.restart().startRevision, replaying.restart().startRevision], [13, 3]);
});

test("creates watches one at a time if the server assigns its own IDs", () => {
  const { stream, sent, add, ids } = setUp();
  const [first, second, third] = [add(1), add(1), add(1)];
  stream.remove(first);
  for (const watchId of [0n, 1n, 2n]) {
    assert.equal(ids().length, Number(watchId) + 1);
    stream.handle(response(9, { created: true, watchId }));
  }
  assert.deepEqual(sent[1], { case: "cancelRequest", value: { watchId: 0n } });
  stream.handle(response(9, { watchId: 2n }, 7));
  assert.deepEqual([second.restart().startRevision, third.restart().startRevision], [1, 8]);
});

test("a revision that is cut between two fragments is withheld, and requested again", () => {
  const buffer = new WatchBuffer({ startRevision: 2 }, Infinity);
  buffer.add(response(9, { fragment: true }, 2, 2, 3));
  buffer.add(response(9, { fragment: true }, 3));
  assert.equal(buffer.restart().startRevision, 3);
  buffer.add(response(9, { fragment: true }, 3, 3));
  buffer.add(response(9, {}, 3, 4));
  const delivered = [buffer.take(), buffer.take(), buffer.take()];
  assert.deepEqual(
    delivered.map((item) => item?.response.events.map(({ kv }) => kv?.modRevision)),
    [[2, 2], [3, 3, 3, 4], undefined],
  );
});

test("a stream has stalled if its member responds but stays behind a revision that the client has seen", async () => {
  let revision = 0;
  const grpcStream = {
    bytesRead: 0,
    send(bytes: Uint8Array): void {
      const request = decodeWatchRequest(bytes).requestUnion;
      if (request?.case !== "createRequest") return;
      this.bytesRead++;
      revision = Math.min(revision + 1, 5);
      queueMicrotask(() => stream.handle(response(revision, { created: true, watchId: request.value.watchId })));
    },
  };
  const stream = new WatchStream(grpcStream as unknown as GrpcStream);
  stream.add({ restart: () => ({}), receive: () => {} });
  await untilStalled(
    stream,
    { everyMs: 1, timeoutMs: 1, requestsProgress: true, knownRevision: () => 9 },
    new AbortController().signal,
  );
  assert.equal(revision, 5, "a member that is catching up is not left");
});
