import assert from "node:assert/strict";
import { test } from "node:test";
import { AddressError, authorityOf, parseEndpoint, parseEtcdUrl } from "./address.js";

test("parses endpoints, and derives their Host header", () => {
  for (const [text, ...expected] of [
    [":2379", "127.0.0.1", 2379, "127.0.0.1:2379"],
    ["a:1/", "a", 1, "a:1"],
    ["a", "a", 80, "a"],
    ["https://[::1]", "::1", 443, "[::1]"],
    ["http://é.test:1", "xn--9ca.test", 1, "xn--9ca.test:1"],
    ["[fe80::1%25]:1", "fe80::1%25", 1, "[fe80::1]:1"],
    ["http://[fe80::1%25eth0]:1", "fe80::1%eth0", 1, "[fe80::1]:1"],
  ] as const) {
    const endpoint = parseEndpoint(text);
    assert.deepEqual([endpoint.host, endpoint.port, authorityOf(endpoint)], expected);
  }
  for (const text of ["", "http://", "a:65536", "::1:2", "a b:1", "ftp://a:1"])
    assert.throws(() => parseEndpoint(text), AddressError, text);
});

test("only strict parsing rejects an IPv4 address in brackets", () => {
  const url = "http://[10.0.0.1]:2380";
  assert.equal(parseEndpoint(url).host, "10.0.0.1");
  assert.equal(parseEtcdUrl(url).hostname, "10.0.0.1");
  assert.throws(() => parseEtcdUrl(url, { isStrict: true }), AddressError);
});
