/** Tests of the URLs that are advertised for listeners on 0.0.0.0. */
import assert from "node:assert/strict";
import { networkInterfaces } from "node:os";
import { test } from "node:test";
import type { EtcdUrl } from "../base/index.js";
import { advertiseDefaultHost } from "./advertise.js";
import { defaultHost } from "./default-host.js";
import { parseUrls } from "./go-url.js";

const wildcardUrls = parseUrls("http://0.0.0.0:1234");

function advertised(given: Map<string, unknown>, host?: string): string | undefined {
  advertiseDefaultHost(given, () => host);
  return (given.get("advertise-client-urls") as readonly EtcdUrl[] | undefined)?.[0]?.text;
}

test("advertises the machine's address and the listener's port for a wildcard listener", () => {
  const listeners = new Map([["listen-client-urls", wildcardUrls]]);
  assert.equal(advertised(new Map(listeners), "192.0.2.1"), "http://192.0.2.1:1234");
  assert.equal(advertised(new Map(listeners), "2001:db8::1"), "http://[2001:db8::1]:1234");
  assert.equal(advertised(new Map(listeners)), undefined, "no default route");
});

test("does not change explicit advertise URLs, or those of other listeners", () => {
  const explicit = parseUrls("http://a:1");
  const given = new Map([
    ["listen-client-urls", wildcardUrls],
    ["advertise-client-urls", explicit],
  ]);
  assert.equal(advertised(given, "192.0.2.1"), "http://a:1");
  assert.equal(advertised(new Map([["listen-client-urls", parseUrls("http://127.0.0.1:1")]]), "192.0.2.1"), undefined);
});

test("the default host is one of this machine's addresses, if it has one", () => {
  const addresses = Object.values(networkInterfaces()).flatMap((all) => all ?? []);
  const host = defaultHost();
  assert.ok(host === undefined || addresses.some(({ address }) => address === host), host);
});
