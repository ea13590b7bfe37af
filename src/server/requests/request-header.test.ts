import assert from "node:assert/strict";
import { test } from "node:test";
import {
  decodeInternalRaftRequest,
  encodeInternalRaftRequest,
  encodePutRequest,
  RequestField,
} from "../../proto/index.js";
import { zeroRevision } from "../../state/auth/index.js";
import { anonymousCaller, Callers } from "./callers.js";
import { ProposalBuilder } from "./proposal-builder.js";
import { ownSequenceOf } from "./request-header.js";
import { RequestIdGenerator } from "./request-id.js";

const limit = 1 << 20;
const noAuth = (): Callers => new Callers({ caller: () => {} }, { isEnabled: false, revision: 1 });

test("finds the ID of every proposal, whichever fields precede or follow the header", () => {
  for (const member of [0x0001n, 0x00ffn, 0x1234n, 0xffffn]) {
    const ids = new RequestIdGenerator(member, 1_795_251_000_123);
    const builder = new ProposalBuilder(ids, noAuth(), limit);
    for (const field of [4, 5, 6, 10, 1300, 1301]) {
      const message = encodePutRequest({ key: Buffer.alloc(2 * (field % 290), 0x08) });
      assert.ok(builder.addRequest(field, message, 0, message.length, field, anonymousCaller));
    }
    const { batch, firstSequence, callIds } = builder.takeBatch()!;
    const entries = batch.at(1, 100);
    for (let i = 0; i < batch.count; i++) {
      const found = ownSequenceOf(entries.bytes, entries.startOf(100 + i), entries.endOf(100 + i), ids);
      assert.equal(found, firstSequence + i);
    }
    assert.deepEqual([...callIds], [4, 5, 6, 10, 1300, 1301]);
  }
});

test("returns -1 for another member's ID and for malformed requests", () => {
  const ids = new RequestIdGenerator(1n, 5);
  const builder = new ProposalBuilder(new RequestIdGenerator(2n, 5), noAuth(), limit);
  builder.addRequest(4, Uint8Array.of(0x0a, 1, 0x6b), 0, 3, 0, anonymousCaller);
  const { batch } = builder.takeBatch()!;
  assert.equal(ownSequenceOf(batch.bytes, 0, batch.bytes.length, ids), -1);
  assert.equal(ownSequenceOf(Uint8Array.of(), 0, 0, ids), -1);
  assert.equal(ownSequenceOf(Uint8Array.of(0xa2, 0x06, 0x02, 0x12), 0, 4, ids), -1);
  assert.equal(ownSequenceOf(Uint8Array.of(0x25, 1, 2, 3, 4), 0, 5, ids), -1);
});

test("rejects a request over the size limit without consuming an ID", () => {
  const message = encodePutRequest({ key: new Uint8Array(98) });
  const longer = encodePutRequest({ key: new Uint8Array(99) });
  const whole = new ProposalBuilder(new RequestIdGenerator(1n, 5), noAuth(), limit);
  assert.ok(whole.addRequest(4, message, 0, 100, 1, anonymousCaller));
  const builder = new ProposalBuilder(new RequestIdGenerator(1n, 5), noAuth(), whole.byteLength);
  assert.ok(builder.addRequest(4, message, 0, 100, 1, anonymousCaller));
  assert.ok(!builder.addRequest(4, longer, 0, 101, 2, anonymousCaller));
  assert.ok(builder.addRequest(4, message, 0, 100, 3, anonymousCaller));
  assert.deepEqual([...builder.takeBatch()!.callIds], [1, 3]);
  assert.equal(builder.takeBatch(), null);
});

test("records the caller in the entry for user names of any length", () => {
  const ids = new RequestIdGenerator(0xffffn, 1_795_251_000_123);
  for (const length of [1, 50, 120, 200, 5000]) {
    const callers = noAuth();
    const builder = new ProposalBuilder(ids, callers, limit);
    const caller = callers.ofUser("u".repeat(length), 2 ** 40 + 7);
    assert.ok(builder.addRequest(4, Uint8Array.of(0x0a, 1, 0x6b), 0, 3, 1, caller));
    const { batch, firstSequence } = builder.takeBatch()!;
    const { header, put } = decodeInternalRaftRequest(batch.bytes);
    assert.equal(header?.ID, ids.idOf(firstSequence));
    assert.equal(header?.username, "u".repeat(length));
    assert.equal(Number(header?.authRevision), 2 ** 40 + 7);
    assert.deepEqual([...(put?.key ?? [])], [0x6b]);
    assert.equal(ownSequenceOf(batch.bytes, 0, batch.bytes.length, ids), firstSequence);
  }
});

test("neither the request nor the header of an entry has an explicit default", () => {
  const ids = new RequestIdGenerator(1n, 5);
  const callers = noAuth();
  const builder = new ProposalBuilder(ids, callers, limit);
  for (const [username, authRevision] of [
    ["", 3],
    ["u", 0],
  ] as const) {
    const caller = callers.ofUser(username, authRevision || zeroRevision);
    builder.addRequest(RequestField.DeleteRange, Uint8Array.of(0x0a, 1, 0x6b, 0x12, 0), 0, 5, 1, caller);
    const { batch, firstSequence } = builder.takeBatch()!;
    const header = { ID: ids.idOf(firstSequence), username, authRevision };
    assert.deepEqual(
      [...batch.bytes],
      [...encodeInternalRaftRequest({ header, deleteRange: { key: Buffer.from("k") } })],
    );
  }
});
