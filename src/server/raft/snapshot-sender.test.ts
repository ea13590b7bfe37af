import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { emptyConfState } from "../../proto/index.js";
import type { SnapshotMessage } from "../../raft/index.js";
import { SnapshotSender } from "./snapshot-sender.js";

interface Sending {
  readonly message: SnapshotMessage;
  readonly done: (error: Error | null) => void;
}

async function* noBytes(): AsyncGenerator<Uint8Array, void> {}

const term = 7;
/** The store is a little ahead of the index that the tests ask for. */
const snapshot = { index: 5, term: 6, confState: emptyConfState, data: new Uint8Array(0) };

function createHarness() {
  const sending: Sending[] = [];
  const reports: [to: bigint, term: number, index: number | null][] = [];
  const dropped: bigint[] = [];
  const sender = new SnapshotSender({
    id: 1n,
    snapshots: {
      open: (to, done) => done({ snapshot, size: 0, bytes: noBytes(), drop: () => void dropped.push(to) }),
    },
    network: { sendSnapshot: (message, _bytes, done) => void sending.push({ message, done }) },
    report: (...outcome) => reports.push(outcome),
    nowMs: () => 0,
    logger: silentLogger,
  });
  const send = (to: bigint, indexMin = 3): void => sender.send(to, term, indexMin);
  return { sending, dropped, reports, send };
}

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("reports the outcome of each snapshot transfer to Raft", () => {
  const { sending, dropped, reports, send } = createHarness();
  send(2n);
  send(3n);
  sending[0]!.done(new Error("connection reset"));
  sending[1]!.done(null);
  assert.deepEqual(reports, [
    [2n, term, null],
    [3n, term, 5],
  ]);
  assert.deepEqual(dropped, [2n, 3n]);
  assert.deepEqual(sending[1]!.message, { kind: "snapshot", from: 1n, to: 3n, term, snapshot });
});

test("does not send a store from which the Raft log cannot continue", () => {
  const { sending, dropped, reports, send } = createHarness();
  send(2n, 6);
  assert.deepEqual([sending, dropped, reports], [[], [2n], [[2n, term, null]]]);
});

test("drops a snapshot beyond 16 in flight, and reports that to Raft only after the call has returned", async () => {
  const { sending, reports, send } = createHarness();
  for (let to = 1n; to <= 17n; to++) send(to);
  assert.equal(sending.length, 16);
  assert.deepEqual(reports, []);
  await settled();
  assert.deepEqual(reports, [[17n, term, null]]);
  sending[0]!.done(null);
  send(17n);
  assert.equal(sending.at(-1)!.message.to, 17n);
});
