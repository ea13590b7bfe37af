import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { StartupResolver } from "./peer-url-match.js";

const addresses: Readonly<Record<string, readonly string[]>> = {
  dual: ["fd00::1", "10.0.0.1"],
  two: ["10.0.0.2"],
  "10.0.0.1": ["10.0.0.1"],
  "fd00::1": ["fd00::1"],
};
const lookup = (host: string): Promise<readonly string[]> =>
  host in addresses ? Promise.resolve(addresses[host]!) : Promise.reject(new Error(`lookup ${host}: no such host`));
const member = (...peerURLs: string[]): { peerURLs: string[] } => ({ peerURLs });
const forever = 600_000;

test("a name matches any of its addresses, without waiting for the names of other members", async () => {
  const names = new StartupResolver(silentLogger, lookup, forever);
  const members = [member("http://dead:2380"), member("http://two:2380"), member("http://dual:2380")];
  for (const url of ["http://10.0.0.1:2380", "http://[fd00::1]:2380"])
    assert.equal(await names.find(members, [url]), members[2]);
  for (const url of ["https://10.0.0.1:2380", "http://10.0.0.1:2381"])
    assert.equal(await names.find(members, [url]), undefined);
});

test("every URL needs a counterpart, and identical URLs need no lookup", async () => {
  const names = new StartupResolver(silentLogger, lookup, forever);
  assert.equal(
    await names.find([member("http://dual:1", "http://two:1")], ["http://10.0.0.1:1", "http://dual:1"]),
    undefined,
  );
  assert.ok(await names.find([member("http://dead:1", "unix://a")], ["unix://a", "http://dead:1"]));
});

test("waits for a name that resolves late, and gives up at the deadline", async () => {
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (message: string) => void warnings.push(message) };
  const late = (host: string): Promise<readonly string[]> =>
    lookup(host === "late" && warnings.length > 0 ? "dual" : host);
  const self = member("http://late:2380");
  assert.equal(await new StartupResolver(logger, late, 0).find([self], ["http://10.0.0.1:2380"]), undefined);
  assert.equal(await new StartupResolver(logger, late, forever).find([self], ["http://10.0.0.1:2380"]), self);
  assert.deepEqual(warnings, ["failed to resolve URL Host"]);
});
