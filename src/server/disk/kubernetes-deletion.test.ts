import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeTxnRequest, encodeTxnRequest, type RequestOpInit } from "../../proto/index.js";
import { isKubernetesDeletion } from "./kubernetes-deletion.js";

const key = Buffer.from("/registry/pods/default/p");
const get: RequestOpInit = { request: { case: "requestRange", value: { key } } };
const putOf = (value: string): RequestOpInit => ({
  request: { case: "requestPut", value: { key, value: Buffer.from(value, "latin1") } },
});

function isDeletion(value: string, revision = 5, success: RequestOpInit[] = [], failure = [get]): boolean {
  const compare = [{ key, target: 2, targetUnion: { case: "modRevision", value: revision } } as const];
  const txn = encodeTxnRequest({ compare, success: [putOf(value), ...success], failure });
  return isKubernetesDeletion(decodeTxnRequest(txn));
}

const field = (number: number, content: string): string =>
  String.fromCodePoint((number << 3) | 2, content.length) + content;
const protobuf = (metadata: string, spec = ""): string =>
  `k8s\0${field(1, "type")}${field(2, field(1, field(1, "name") + metadata) + field(2, spec))}`;
const json = '{"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"}}';

test("recognizes an update of an object that is being deleted, or is encrypted", () => {
  for (const value of [json, protobuf(field(9, "time")), "k8s:enc:aescbc:v1:key:"]) assert.ok(isDeletion(value), value);
});

test("other values, including malformed ones, are not deletions", () => {
  const values = ["", '{"metadata":{"deletionTimestamp":null}}', protobuf(field(8, "time"), field(9, json))];
  for (const value of [...values, "k8s\0", "k8s\0\x12\x7f"]) assert.ok(!isDeletion(value), value);
});

test("a transaction that can create a key is not a deletion", () => {
  assert.ok(!isDeletion(json, 0));
  assert.ok(!isDeletion(json, 5, [putOf("")]));
  assert.ok(!isDeletion(json, 5, [], [putOf("")]));
});
