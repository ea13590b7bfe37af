/** Tests which request fields the audit log contains, and which it must never contain. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { loadConfig, type Config } from "../platform/config/index.js";
import { AuditKind, type EdgeAudit } from "../platform/native/index.js";
import { auditRules } from "./audit-rules.js";
import { servedMethods } from "./grpc/methods.js";

const rules = (...flags: string[]): EdgeAudit | null =>
  auditRules((loadConfig(flags, {}) as { config: Config }).config, servedMethods);

/** Returns the names of the logged fields of a method's request. */
const loggedFieldsOf = ({ methods, shapes }: EdgeAudit, name: string): string[] => {
  const method = methods.find((one) => one?.name === name)!;
  return shapes[method!.shape]!.map((part) => part.name);
};

test("never logs values, passwords or hashes", () => {
  assert.equal(rules(), null);
  const all = rules("--audit-log=/a")!;
  assert.ok(all.methods.every((method) => method !== null));
  const names = new Set(all.shapes.flat().map(({ name }) => name));
  for (const secret of ["value", "password", "hashedPassword", "prev_kv"]) assert.ok(!names.has(secret), secret);
  assert.deepEqual(loggedFieldsOf(all, "KV/Put"), ["key", "lease"]);
  assert.deepEqual(loggedFieldsOf(all, "Auth/Authenticate"), ["name"]);
  assert.deepEqual(loggedFieldsOf(all, "KV/Txn"), ["compare", "success", "failure"]);
  assert.deepEqual(loggedFieldsOf(all, "Cluster/MemberAdd"), ["peerURLs", "isLearner"]);
  const lease = all.shapes.flat().find(({ name }) => name === "lease")!;
  assert.equal(lease.kind, AuditKind.Id);
});

test("selects methods individually or by service", () => {
  const some = rules("--audit-log=/a", "--audit-methods=KV/Put,Auth/*", "--audit-prefixes=a/,b")!;
  const names = some.methods.flatMap((method) => (method === null ? [] : [method.name]));
  assert.ok(names.includes("KV/Put") && names.includes("Auth/UserAdd") && !names.includes("KV/Range"));
  assert.deepEqual(some.prefixes.map(String), ["a/", "b"]);
  assert.throws(() => rules("--audit-log=/a", "--audit-methods=KV/Nope"), /there is no method "KV\/Nope"/);
});
