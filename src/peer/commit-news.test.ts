import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType } from "../platform/base/index.js";
import { message, MessageType, type Message } from "../raft/index.js";
import { CommitNews } from "./commit-news.js";

const append = (index: number, commit: number, term = 1): Message =>
  message({ type: MessageType.App, from: 1n, to: 2n, term, logTerm: 1, index, commit });
const withEntry = (index: number, commit: number): Message => {
  const entries = [EntryBatch.single({ term: 1, index: index + 1, type: EntryType.Normal, data: Buffer.from("x") })];
  return { ...append(index, commit), entries };
};

test("holds an empty append until entries supersede it, and sends it alone if none follow", (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const sent: Message[] = [];
  const news = new CommitNews((each) => sent.push(each));
  t.after(() => news.stop());
  assert.equal(news.keeps(append(5, 5)), true);
  assert.equal(news.keeps(append(5, 6)), true, "a newer empty append replaces the held one");
  assert.equal(news.keeps(withEntry(6, 6)), false);
  t.mock.timers.tick(1);
  const last = append(7, 7);
  assert.equal(news.keeps(append(6, 7)), true);
  t.mock.timers.tick(1);
  assert.deepEqual(sent, [], "a superseded append does not shorten the delay of the next one");
  assert.equal(news.keeps(last), true);
  t.mock.timers.tick(1);
  assert.deepEqual(sent, [last], "a replacement keeps the deadline of the append that it replaced");
  const farewell = append(8, 8);
  assert.equal(news.keeps(farewell), true);
  news.stop();
  assert.deepEqual(sent, [last, farewell]);
});

test("sends a held append before one that does not supersede it", (t) => {
  const sent: Message[] = [];
  const news = new CommitNews((each) => sent.push(each));
  t.after(() => news.stop());
  const held = append(9, 9);
  assert.equal(news.keeps(held), true);
  assert.equal(news.keeps(withEntry(3, 9)), false, "an append that probes an earlier index is not held");
  assert.deepEqual(sent, [held]);
});

test("does not delay appends to a follower that forwards client requests", (t) => {
  const news = new CommitNews(assert.ifError);
  t.after(() => news.stop());
  news.heard(MessageType.HeartbeatResp);
  assert.equal(news.keeps(append(1, 1)), true);
  news.heard(MessageType.Prop);
  assert.equal(news.keeps(append(1, 2)), false);
});
