/** Tests the mapping of Raft's messages to raftpb.Message against the generated codec, with etcd's type numbers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType, SeededPrng, silentLogger } from "../platform/base/index.js";
import {
  decodeRaftMessage,
  emptyConfState,
  encodeRaftConfChange,
  encodeRaftMessage,
  type RaftMessageInit,
} from "../proto/index.js";
import { none, RaftNode, type Message } from "../raft/index.js";
import { decodeMessage, encodeMessage } from "./message-codec.js";
import { message } from "./messages.test-support.js";
import { fromWire, messageName, toWire } from "./wire-message.js";

const data = Uint8Array.of(1, 2, 3);
const confState = { ...emptyConfState, voters: [1n, 2n], learners: [3n] };
const entry = (term: number, index: number): EntryBatch[] => [
  EntryBatch.single({ term, index, type: EntryType.Normal, data }),
];
const transfer = new TextEncoder().encode("CampaignTransfer");

const encoded = (fields: RaftMessageInit): Uint8Array => encodeRaftMessage({ from: 2n, to: 1n, ...fields });
const received = (fields: RaftMessageInit): Message | null => fromWire(decodeMessage(encoded(fields)));

/** Replaces what may differ between equal values: the class of byte arrays, and fields that are absent or zero. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return value.join();
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).flatMap(([name, field]) => (field ? [[name, plain(field)]] : [])));
}

const cases: readonly (readonly [name: string, sent: Message, fields: RaftMessageInit])[] = [
  ["MsgProp", message("proposal", { entries: entry(0, 0) }), { type: 2, entries: [{ Data: data }] }],
  [
    "MsgProp",
    message("proposal", { entries: entry(0, 0), numbering: { session: 5, number: 7, retainedFrom: 6 } }),
    { type: 2, entries: [{ Data: data }], logTerm: 5, index: 7, commit: 6 },
  ],
  [
    "MsgApp",
    message("append", { prevIndex: 7, prevTerm: 1, entries: entry(2, 8), commit: 6 }),
    { type: 3, term: 2, logTerm: 1, index: 7, entries: [{ Term: 2, Index: 8, Data: data }], commit: 6 },
  ],
  ["MsgAppResp", message("acknowledgment", { index: 7 }), { type: 4, term: 2, index: 7 }],
  [
    "MsgAppResp",
    message("acknowledgment", { index: 7, canCommitWait: true }),
    { type: 4, term: 2, index: 7, rejectHint: 1 },
  ],
  [
    "MsgAppResp",
    message("rejection", { prevIndex: 7, hintIndex: 1, hintTerm: 3, term: 4 }),
    { type: 4, term: 4, index: 7, reject: true, rejectHint: 1, logTerm: 3 },
  ],
  ["MsgVote", message("voteRequest", { lastIndex: 7, lastTerm: 1 }), { type: 5, term: 2, index: 7, logTerm: 1 }],
  ["MsgVote", message("voteRequest", { isTransfer: true }), { type: 5, term: 2, context: transfer }],
  [
    "MsgVote",
    message("voteRequest", { committed: { index: 6, term: 1 } }),
    { type: 5, term: 2, commit: 6, rejectHint: 1 },
  ],
  [
    "MsgVoteResp",
    message("voteResponse", { isGranted: false, committed: { index: 6, term: 1 } }),
    { type: 6, term: 2, reject: true, commit: 6, rejectHint: 1 },
  ],
  ["MsgVoteResp", message("voteResponse"), { type: 6, term: 2 }],
  ["MsgVoteResp", message("voteResponse", { isGranted: false }), { type: 6, term: 2, reject: true }],
  [
    "MsgSnap",
    message("snapshot", { snapshot: { index: 7, term: 1, confState, data } }),
    { type: 7, term: 2, snapshot: { data, metadata: { index: 7, term: 1, confState } } },
  ],
  ["MsgHeartbeat", message("heartbeat", { commit: 6, context: data }), { type: 8, term: 2, commit: 6, context: data }],
  [
    "MsgHeartbeat",
    message("heartbeat", { replicatedIndex: 4, link: { isBroken: true, session: 5, expectedNumber: 7 } }),
    { type: 8, term: 2, index: 4, reject: true, logTerm: 5, rejectHint: 7 },
  ],
  ["MsgHeartbeatResp", message("heartbeatResponse", { context: data }), { type: 9, term: 2, context: data }],
  [
    "MsgHeartbeatResp",
    message("heartbeatResponse", { receivedIndex: 7, receivedTerm: 1, hasGap: true }),
    { type: 9, term: 2, index: 7, logTerm: 1, reject: true },
  ],
  ["MsgHeartbeatResp", message("heartbeatResponse", { isBacklogged: true }), { type: 9, term: 2, rejectHint: 1 }],
  ["MsgTransferLeader", message("transferRequest"), { type: 13, term: 2 }],
  ["MsgTimeoutNow", message("timeoutNow"), { type: 14, term: 2 }],
  ["MsgReadIndex", message("readRequest", { context: data }), { type: 15, entries: [{ Data: data }] }],
  [
    "MsgReadIndex",
    message("readRequest", { context: data, readerTerm: 2 }),
    { type: 15, entries: [{ Data: data }], logTerm: 2 },
  ],
  [
    "MsgReadIndexResp",
    message("readResponse", { context: data, index: 7 }),
    { type: 16, term: 2, index: 7, entries: [{ Data: data }] },
  ],
  [
    "MsgPreVote",
    message("voteRequest", { isPreVote: true, lastIndex: 7, lastTerm: 1 }),
    { type: 17, term: 2, index: 7, logTerm: 1 },
  ],
  ["MsgPreVoteResp", message("voteResponse", { isPreVote: true }), { type: 18, term: 2 }],
  [
    "MsgPreVoteResp",
    message("voteResponse", { isPreVote: true, isGranted: false }),
    { type: 18, term: 2, reject: true },
  ],
];

for (const [name, sent, fields] of cases)
  test(`${sent.kind} is a ${name} with ${Object.keys(fields).join(", ")}`, () => {
    assert.equal(messageName(sent), name);
    assert.deepEqual(plain(decodeRaftMessage(encodeMessage(toWire(sent)))), plain(decodeRaftMessage(encoded(fields))));
    assert.deepEqual(plain(received(fields)), plain(sent));
  });

test("drops local and unknown types", () => {
  for (const type of [0, 1, 10, 11, 12, 19, 20, 21, 22, 23, 24, 1000])
    assert.equal(received({ type, term: 2, entries: [{ Data: data }] }), null, `type ${type}`);
});

test("drops a snapshot message without a snapshot, and a read without exactly one context", () => {
  assert.equal(received({ type: 7, term: 2 }), null);
  for (const type of [15, 16])
    for (const entries of [[], [{ Data: data }, { Data: data }]]) assert.equal(received({ type, entries }), null);
});

test("only etcd's exact context makes a vote request part of a transfer", () => {
  assert.deepEqual(received({ type: 5, term: 2, context: transfer.subarray(1) }), message("voteRequest"));
});

test("a leader refuses a forwarded change that members could not apply", () => {
  let write = 0;
  const node = new RaftNode(
    {
      id: 1n,
      electionTicks: 10,
      preVote: false,
      appendBytesMax: Infinity,
      windowAppendsMax: 512,
      windowBytesMax: Infinity,
      applyingBytesMax: Infinity,
      unappliedBytesMax: Infinity,
      catchUpBytesMax: Infinity,
      catchUpGraceTicks: 0,
      prng: new SeededPrng(1),
      logger: silentLogger,
    },
    {
      write: () => ++write,
      writeSnapshot: () => assert.fail("unexpected snapshot"),
      send: () => {},
      sendWhenDurable: () => false,
      hasRoom: () => true,
      sendSnapshot: () => assert.fail("unexpected snapshot"),
      readEntries: () => assert.fail("unexpected read"),
      canKeepEntries: () => false,
      wantsEntriesAhead: () => false,
      readConfirmed: () => {},
    },
    {
      hardState: { term: 1, vote: none, commit: 0 },
      prevIndex: 0,
      prevTerm: 0,
      entries: [],
      appliedIndex: 0,
      confState,
    },
  );
  node.campaign();
  node.flush();
  node.durable(write);
  node.receive(message("voteResponse"));
  assert.equal(node.role, "leader");
  const forward = (type: number, change: Uint8Array): unknown[] => [
    node.receive(received({ type: 2, entries: [{ Type: type, Data: change }] })!),
    node.log.lastIndex,
  ];
  assert.deepEqual(forward(EntryType.ConfChangeV2, new Uint8Array(0)), ["invalid", 1]);
  assert.deepEqual(forward(EntryType.ConfChange, Uint8Array.of(0xff)), ["invalid", 1]);
  assert.deepEqual(forward(EntryType.ConfChange, encodeRaftConfChange({ id: 1n, type: 1, nodeId: 3n })), ["ok", 2]);
});
