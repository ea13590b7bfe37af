/**
 * Each expectation is how etcd 3.7.4 responds to MemberAdd. The conformance suite rechecks this against a real etcd.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { parsePeerUrls } from "./peer-urls.js";

test("accepts the peer URLs that Go's parser accepts, and sorts them", () => {
  assert.deepEqual(parsePeerUrls(["http://b:2", " HTTP://a:1 "]), ["http://a:1", "http://b:2"]);
  assert.deepEqual(parsePeerUrls(["https://[::1]:2380"]), ["https://[::1]:2380"]);
  assert.deepEqual(parsePeerUrls(["http://:2380"]), ["http://:2380"]);
  assert.deepEqual(parsePeerUrls(["http://a:"]), ["http://a:"]);
  assert.deepEqual(parsePeerUrls(["http://u:p@a:1?q#f"]), ["http://u:p@a:1?q#f"]);
  assert.deepEqual(parsePeerUrls(["unix://a:1"]), ["unix://a:1"]);
  assert.deepEqual(parsePeerUrls(["unixs:///tmp/x y"]), ["unixs:///tmp/x%20y"]);
});

test("rejects invalid peer URLs", () => {
  assert.equal(parsePeerUrls([]), null);
  const bad = [
    "",
    "a:1",
    "http://a",
    "http://a:1/",
    "http://a:1/x",
    "ftp://a:1",
    "http://a:b",
    "http://a:b:1",
    "//a:1",
  ];
  for (const url of [
    ...bad,
    "http:a:1",
    "http://a b:1",
    "http://a\n:1",
    "http://[::1:2",
    "http://a%20:1",
    "http://::1:2",
  ])
    assert.equal(parsePeerUrls(["http://ok:1", url]), null, url);
});

test("trims the whitespace that Go trims, in linear time", () => {
  assert.deepEqual(parsePeerUrls(["\u0085\u3000http://a:1\u00a0\n"]), ["http://a:1"]);
  assert.equal(parsePeerUrls(["\ufeffhttp://a:1"]), null);
  // A quadratic search would not finish.
  assert.equal(parsePeerUrls([`http://a${" ".repeat(2 << 20)}b:1`]), null);
});
