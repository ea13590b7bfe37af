import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { MessageType, type Message, type Progress, type Snapshot, type Status } from "../../raft/index.js";
import { SnapshotSender } from "./snapshot-sender.js";

interface Sending {
  readonly to: bigint;
  readonly done: (error: Error | null) => void;
}

async function* noBytes(): AsyncGenerator<Uint8Array, void> {}

function createHarness() {
  const sending: Sending[] = [];
  const reports: [bigint, boolean][] = [];
  const dropped: bigint[] = [];
  let now = 0;
  const sender = new SnapshotSender({
    snapshots: {
      open: (message, done) => done({ message, size: 0, bytes: noBytes(), drop: () => void dropped.push(message.to) }),
    },
    network: { sendSnapshot: ({ to }, _bytes, done) => void sending.push({ to, done }) },
    report: (id, delivered) => reports.push([id, delivered]),
    nowMs: () => now,
    truncation: { isNearEnd: (index) => index >= 90 },
    logger: silentLogger,
  });
  const snapshot = { index: 3 } as Snapshot;
  const send = (to: bigint): void => sender.send({ type: MessageType.Snap, to, snapshot } as Message);
  return { sender, sending, dropped, reports, send, advance: (ms: number) => (now += ms) };
}

const log = { lastIndex: 100, indexBeforeNewest: () => 0 };

const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("reports the outcome of each snapshot transfer to Raft", () => {
  const { sending, dropped, reports, send } = createHarness();
  send(2n);
  send(3n);
  sending[0]!.done(new Error("connection reset"));
  sending[1]!.done(null);
  assert.deepEqual(reports, [
    [2n, false],
    [3n, true],
  ]);
  assert.deepEqual(dropped, [2n, 3n]);
});

test("retains the entries that a receiver needs until it has caught up or been silent for 30 s", () => {
  const { sender, sending, send, advance } = createHarness();
  const needed = (match: number, recentActive = true): number => {
    const progress = [{ id: 2n, match, recentActive }] as unknown as readonly Progress[];
    return sender.neededIndex({ ...log, status: () => ({ progress }) as Status });
  };
  assert.equal(needed(0), Infinity);
  send(2n);
  advance(60_000);
  assert.equal(needed(0, false), 3, "it is still being sent");
  sending[0]!.done(null);
  assert.equal(needed(0, false), 3);
  advance(30_000);
  assert.equal(needed(0, false), 3);
  assert.equal(needed(50), 50);
  assert.equal(needed(90), Infinity, "it is within the normal catch-up distance");
  assert.equal(needed(50), Infinity);
  send(2n);
  sending[1]!.done(null);
  assert.equal(needed(50, false), 50);
  advance(30_001);
  assert.equal(needed(50, false), Infinity);
});

test("retains nothing after a failed transfer, or once the Raft log is truncated past the receiver", () => {
  const { sender, sending, send } = createHarness();
  const progress = [{ id: 2n, match: 0, recentActive: true }] as unknown as readonly Progress[];
  const needed = (): number => sender.neededIndex({ ...log, status: () => ({ progress }) as Status });
  send(2n);
  sending[0]!.done(new Error("transfer failed"));
  assert.equal(needed(), Infinity);
  send(2n);
  sender.logCut(3);
  assert.equal(needed(), 3);
  sender.logCut(4);
  assert.equal(needed(), Infinity);
});

test("drops a snapshot beyond 16 in flight, and reports that to Raft after the current Ready", async () => {
  const { sending, reports, send } = createHarness();
  for (let to = 1n; to <= 17n; to++) send(to);
  assert.equal(sending.length, 16);
  assert.deepEqual(reports, []);
  await settled();
  assert.deepEqual(reports, [[17n, false]]);
  sending[0]!.done(null);
  send(17n);
  assert.equal(sending.at(-1)!.to, 17n);
});
