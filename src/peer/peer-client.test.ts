/** Tests which of a peer's URLs is dialed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../platform/base/index.js";
import { PeerUrls } from "./peer-client.js";
import { PeerDialer } from "./peer-dialer.js";
import { PeerTls } from "./peer-tls.js";

const urlsOf = (...list: string[]): PeerUrls => new PeerUrls(list, new PeerDialer(new PeerTls(null, silentLogger)));

test("a failure of the current URL selects the next one, and any other report is ignored", () => {
  const urls = urlsOf("c", "a", "b");
  assert.equal(urls.current, "c");
  const after = (failed: string): string => (urls.reportFailure(failed), urls.current);
  assert.deepEqual(["c", "c", "b", "a", "b"].map(after), ["a", "a", "a", "b", "c"]);
  assert.deepEqual(urls.all, ["c", "a", "b"]);
});

test("only a different list starts again at its first URL", () => {
  const urls = urlsOf("a", "b", "c");
  urls.reportFailure("a");
  urls.set(["a", "b", "c"]);
  assert.equal(urls.current, "b");
  urls.set(["c", "b", "a"]);
  assert.equal(urls.current, "c");
});

test("an empty list has the empty URL", () => {
  const urls = urlsOf();
  urls.reportFailure("");
  assert.equal(urls.current, "");
  urls.set(["a", "b"]);
  assert.equal(urls.current, "a");
});
