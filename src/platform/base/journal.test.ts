import assert from "node:assert/strict";
import { test } from "node:test";
import { journalEntry } from "./journal.js";

test("an entry contains the length-prefixed log line and etcd's fields", () => {
  const json = '{"level":"warn","caller":"server/wal.ts:7","msg":"slow"}\n';
  const entry = journalEntry(json, json);
  const head = "PRIORITY=4\nPACKAGE=server\nSYSLOG_IDENTIFIER=etcd\nMESSAGE\n";
  assert.equal(entry.subarray(0, head.length).toString(), head);
  assert.equal(entry.readBigUInt64LE(head.length), BigInt(json.length - 1));
  assert.equal(entry.subarray(head.length + 8).toString(), json);
});

test("truncates a line that is too long for a datagram", () => {
  const json = `{"level":"info","msg":"${"x".repeat(1 << 20)}"}\n`;
  assert.ok(journalEntry(json, json).length < 100_000);
});
