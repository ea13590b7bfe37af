/** Tests the URLs of S3 requests, as a proxy on loopback sees them. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { hermeticAws } from "./bucket.test-support.js";
import { openBackupStore } from "./open-store.js";
import { loadAddressing } from "./s3-addressing.js";
import { s3SettingsOf } from "./s3-settings.js";

type Variables = Readonly<Record<string, string>>;

function environmentWith(t: TestContext, config: string): Variables {
  const directory = temporaryDirOf(t);
  writeFileSync(join(directory, "config"), config);
  const keys = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret", AWS_REGION: "r1" };
  return { ...hermeticAws, ...keys, AWS_CONFIG_FILE: join(directory, "config") };
}

async function listingUrl(t: TestContext, config: string, variables: Variables = {}): Promise<string> {
  let url = "";
  const proxy = createServer((request, response) => {
    url = request.url!.split("?")[0]!;
    response.end("<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>");
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => proxy.close().closeAllConnections());
  const address = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const environment = { ...environmentWith(t, config), http_proxy: address, https_proxy: address, ...variables };
  await openBackupStore("s3://bucket", { environment }).list();
  return url;
}

const endpoint = "endpoint_url = http://store.test\n";
const style = (name: string): string => `s3 =\n  addressing_style = ${name}\n`;

test("an endpoint is addressed by path, unless the profile says virtual", async (t) => {
  assert.equal(await listingUrl(t, `[default]\n${endpoint}`), "http://store.test/bucket/");
  assert.equal(await listingUrl(t, `[default]\n${endpoint}${style("virtual")}`), "http://bucket.store.test/");
});

test("a variable takes precedence over the services section, and that over the profile", async (t) => {
  const config = `[profile p]\n${endpoint}services = own\n${style("virtual")}[services own]\ns3 =\n  endpoint_url = http://s3.test\n`;
  assert.equal(await listingUrl(t, config, { AWS_PROFILE: "p" }), "http://bucket.s3.test/");
  assert.equal(
    await listingUrl(t, config, { AWS_PROFILE: "p", AWS_ENDPOINT_URL: "http://other.test" }),
    "http://bucket.other.test/",
  );
});

test("AWS itself is addressed by host, unless the name has dots or the profile says path", async (t) => {
  const addressing = (location: string, config = ""): Promise<unknown> =>
    loadAddressing(s3SettingsOf(location, {}), environmentWith(t, `[default]\n${config}`));
  assert.deepEqual(await addressing("s3://backups/etcd.example"), { forcePathStyle: false });
  assert.deepEqual(await addressing("s3://backups", `${endpoint}ignore_configured_endpoint_urls = true`), {
    forcePathStyle: false,
  });
  assert.deepEqual(await addressing("s3://backups.example.com/etcd"), { forcePathStyle: true });
  assert.deepEqual(await addressing("s3://backups", style("path")), { forcePathStyle: true });
});

test("malformed settings are rejected", async (t) => {
  await assert.rejects(listingUrl(t, `[default]\n${endpoint}${style("virtaul")}`), /must be auto, path or virtual/);
  await assert.rejects(listingUrl(t, "[default]\nendpoint_url = store.test:9000"), /endpoint_url must be an http/);
  await assert.rejects(listingUrl(t, "[default]\nservices = typo"), /no section \[services typo\]/);
});
