import assert from "node:assert/strict";
import { test } from "node:test";
import { CallBatchReader, callHeaderBytes, CallKind, gatewayCallBit } from "../../platform/native/index.js";
import { WatchRequests } from "./watch-requests.js";
import type { Watches } from "./watches.js";

test("a burst of requests is queued at once, and handled in slices that start small", () => {
  const count = 20_000;
  const header = new Uint32Array(callHeaderBytes / 4);
  header.set([callHeaderBytes, gatewayCallBit + 1, CallKind.Message]);
  const batch = Buffer.alloc(count * callHeaderBytes, new Uint8Array(header.buffer));
  let handled = 0;
  // The fake has only the method that these requests reach.
  const requests = new WatchRequests({ handleRecord: () => handled++ } as unknown as Watches);
  const records = new CallBatchReader();
  const taken: number[] = [];
  for (records.reset(batch, batch.length); records.next();) taken.push(requests.accept(records));
  assert.deepEqual(taken.slice(15), [1, count - 16]);
  const slices: number[] = [];
  for (let before = handled; requests.hasWork; before = handled) {
    requests.work();
    slices.push(handled - before);
  }
  assert.deepEqual([slices[0], Math.max(...slices), handled], [16, 128, count]);
});
