/** Tests the TLS options for dialing the discovery service. test/e2e/discovery.test.ts covers the rest of discovery. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { loadConfig, type Config } from "../../platform/config/index.js";
import { discoveryTls } from "./discovery.js";

const dir = temporaryDirOf({ after });

const tls = (...flags: string[]): ReturnType<typeof discoveryTls> => {
  const base = ["--discovery-token=t", "--discovery-endpoints=a:1"];
  return discoveryTls((loadConfig([...base, ...flags], {}) as { config: Config }).config);
};

test("uses no TLS unless a flag requires it", () => {
  assert.equal(tls(), undefined);
  assert.equal(tls("--discovery-insecure-transport=false")?.skipVerify, false);
  assert.equal(tls("--discovery-insecure-skip-tls-verify")?.skipVerify, true);
  assert.notEqual(tls("--discovery-endpoints=https://a:1"), undefined);
});

test("uses the configured certificates", () => {
  const fileOf = (name: string): string => {
    writeFileSync(join(dir, name), name);
    return join(dir, name);
  };
  const given = tls(
    `--discovery-cert=${fileOf("cert")}`,
    `--discovery-key=${fileOf("key")}`,
    `--discovery-cacert=${fileOf("cacert")}`,
  );
  assert.deepEqual([String(given?.cert), String(given?.key), String(given?.ca)], ["cert", "key", "cacert"]);
});
