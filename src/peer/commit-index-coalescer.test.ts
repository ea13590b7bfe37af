import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType } from "../platform/base/index.js";
import { message, MessageType, type Message } from "../raft/index.js";
import { CommitIndexCoalescer } from "./commit-index-coalescer.js";

const append = (index: number, commit: number, term = 1): Message =>
  message({ type: MessageType.App, from: 1n, to: 2n, term, logTerm: 1, index, commit });
const withEntry = (index: number, commit: number): Message => {
  const entries = [EntryBatch.single({ term: 1, index: index + 1, type: EntryType.Normal, data: Buffer.from("x") })];
  return { ...append(index, commit), entries };
};

test("holds an empty append until entries supersede it, and sends it alone if none follow", (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const sent: Message[] = [];
  const coalescer = new CommitIndexCoalescer((each) => sent.push(each));
  t.after(() => coalescer.stop());
  assert.equal(coalescer.tryHold(append(5, 5)), true);
  assert.equal(coalescer.tryHold(append(5, 6)), true, "a newer empty append replaces the held one");
  assert.equal(coalescer.tryHold(withEntry(6, 6)), false);
  t.mock.timers.tick(1);
  const last = append(7, 7);
  assert.equal(coalescer.tryHold(append(6, 7)), true);
  t.mock.timers.tick(1);
  assert.deepEqual(sent, [], "a superseded append does not shorten the delay of the next one");
  assert.equal(coalescer.tryHold(last), true);
  t.mock.timers.tick(1);
  assert.deepEqual(sent, [last], "a replacement keeps the deadline of the append that it replaced");
  const pendingAtStop = append(8, 8);
  assert.equal(coalescer.tryHold(pendingAtStop), true);
  coalescer.stop();
  assert.deepEqual(sent, [last, pendingAtStop]);
});

test("sends a held append before one that does not supersede it", (t) => {
  const sent: Message[] = [];
  const coalescer = new CommitIndexCoalescer((each) => sent.push(each));
  t.after(() => coalescer.stop());
  const held = append(9, 9);
  assert.equal(coalescer.tryHold(held), true);
  assert.equal(coalescer.tryHold(withEntry(3, 9)), false, "an append that probes an earlier index is not held");
  assert.deepEqual(sent, [held]);
});

test("does not delay appends to a follower that forwards client requests", (t) => {
  const coalescer = new CommitIndexCoalescer(assert.ifError);
  t.after(() => coalescer.stop());
  coalescer.noteReceived(MessageType.HeartbeatResp);
  assert.equal(coalescer.tryHold(append(1, 1)), true);
  coalescer.noteReceived(MessageType.Prop);
  assert.equal(coalescer.tryHold(append(1, 2)), false);
});
