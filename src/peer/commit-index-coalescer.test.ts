import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType } from "../platform/base/index.js";
import { message, MessageType, type Message } from "../raft/index.js";
import { CommitIndexCoalescer, withCommitCanWait } from "./commit-index-coalescer.js";

const append = (index: number, commit: number, term = 1): Message =>
  message({ type: MessageType.App, from: 1n, to: 2n, term, logTerm: 1, index, commit });
const withEntry = (index: number, commit: number): Message => {
  const entries = [EntryBatch.single({ term: 1, index: index + 1, type: EntryType.Normal, data: Buffer.from("x") })];
  return { ...append(index, commit), entries };
};
const acknowledgment = (index: number): Message =>
  message({ type: MessageType.AppResp, from: 2n, to: 1n, term: 1, index });

/** Returns a coalescer that has sent the entries up to 5, with commit index 3. */
function createHarness() {
  const sent: Message[] = [];
  const timer = { starts: 0, isRunning: false, fire: (): void => {} };
  const coalescer = new CommitIndexCoalescer(
    (each) => sent.push(each),
    (fire) => {
      timer.fire = fire;
      const stop = (): void => void (timer.isRunning = false);
      return {
        start: () => void Object.assign(timer, { starts: timer.starts + 1, isRunning: true }),
        stop,
        close: stop,
      };
    },
  );
  assert.equal(coalescer.tryHold(withEntry(4, 3)), false);
  return { coalescer, sent, timer };
}

test("holds a commit index until entries supersede it, and sends it alone if none follow", () => {
  const { coalescer, sent, timer } = createHarness();
  coalescer.noteReceived(withCommitCanWait(acknowledgment(5)));
  assert.equal(coalescer.tryHold(append(5, 4)), true);
  assert.equal(coalescer.tryHold(append(5, 5)), true);
  assert.equal(timer.starts, 1, "a replacement keeps the deadline of the append that it replaced");
  assert.equal(coalescer.tryHold(withEntry(5, 5)), false);
  assert.equal(timer.isRunning, false);
  assert.equal(coalescer.tryHold(append(6, 6)), true);
  assert.equal(sent.length, 0);
  timer.fire();
  assert.deepEqual(sent, [append(6, 6)]);
});

test("sends the commit index as soon as a waiting follower has acknowledged the entries", () => {
  const { coalescer, sent } = createHarness();
  assert.equal(coalescer.tryHold(append(5, 5)), true, "the follower cannot apply the entries yet");
  coalescer.noteReceived(acknowledgment(5));
  assert.deepEqual(sent, [append(5, 5)]);
  assert.equal(coalescer.tryHold(withEntry(5, 5)), false);
  coalescer.noteReceived(acknowledgment(6));
  assert.equal(coalescer.tryHold(append(6, 6)), false);
});

test("never holds a probe, and sends a held append before it", () => {
  for (const probe of [withEntry(2, 5), append(3, 5), append(5, 6, 2)]) {
    const { coalescer, sent } = createHarness();
    assert.equal(coalescer.tryHold(append(5, 3)), false, "it has nothing new, so the leader wants a response");
    assert.equal(coalescer.tryHold(append(5, 5)), true);
    assert.equal(coalescer.tryHold(probe), false);
    assert.deepEqual(sent, [append(5, 5)]);
  }
});

test("sends a held append when it stops", () => {
  const { coalescer, sent } = createHarness();
  assert.equal(coalescer.tryHold(append(5, 5)), true);
  coalescer.stop();
  assert.deepEqual(sent, [append(5, 5)]);
});
