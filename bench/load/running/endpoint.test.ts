import assert from "node:assert/strict";
import { test } from "node:test";
import { readEndpoint } from "./endpoint.js";

test("parses host and port, with or without a scheme", () => {
  assert.deepEqual(readEndpoint("etcd-1.example:2379"), { host: "etcd-1.example", port: 2379 });
  assert.deepEqual(readEndpoint("http://10.0.0.1:2379/"), { host: "10.0.0.1", port: 2379 });
  assert.deepEqual(readEndpoint("[::1]:2379"), { host: "[::1]", port: 2379 });
});

test("rejects malformed and https endpoints", () => {
  for (const text of ["", "etcd-1", "etcd-1:", ":2379", "a:0", "a:65536", "a:b", "ftp://a:1", "a:1/v3", "::1:2379"]) {
    assert.throws(() => readEndpoint(text), /is not host:port/, text);
  }
  assert.throws(() => readEndpoint("https://a:2379"), /does not support TLS/);
});
