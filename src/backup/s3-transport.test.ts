import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request as httpRequest } from "node:http";
import { connect, type AddressInfo } from "node:net";
import { pipeline, Readable } from "node:stream";
import { test, type TestContext } from "node:test";
import { temporaryDirOf } from "../platform/base/temporary-dir.test-support.js";
import { CertificateAuthority } from "../platform/tls/authority.test-support.js";
import { readWhole } from "./backup-store.js";
import { openBackupStore } from "./open-store.js";
import { Bucket } from "./bucket.test-support.js";
import { proxyFor } from "./proxy-settings.js";

/** Starts a proxy that forwards everything to the bucket, and records each request's target and credentials. */
async function startProxy(t: TestContext, bucket: Bucket): Promise<{ address: string; seen: string[] }> {
  const port = Number(new URL(bucket.url).port);
  const seen: string[] = [];
  const server = createServer((request, response) => {
    const { method, url: path, headers } = request;
    seen.push(new URL(path!).host);
    request.pipe(
      httpRequest({ host: "127.0.0.1", port, method, path, headers }, (upstream) => upstream.pipe(response)),
    );
  });
  server.on("connect", ({ url, headers }, socket) => {
    seen.push(`${url} ${headers["proxy-authorization"]}`);
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    pipeline(socket, connect(port, "127.0.0.1"), socket, () => {});
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, seen };
}

test("tunnels through HTTPS_PROXY unless NO_PROXY matches, and verifies the certificate with AWS_CA_BUNDLE", async (t) => {
  const directory = temporaryDirOf(t);
  const ca = new CertificateAuthority(directory);
  const { key, certificate: cert } = ca.issue("s3");
  const bucket = new Bucket({ key, cert });
  await bucket.open();
  t.after(() => bucket.close());
  const { address, seen } = await startProxy(t, bucket);
  const untrusting = { ...bucket.variables, HTTPS_PROXY: `http://user:password@${address}` };
  const environment = { ...untrusting, AWS_CA_BUNDLE: ca.certFile };
  await openBackupStore("s3://bucket", { environment: { ...environment, NO_PROXY: "127.0.0.0/8" } }).list();
  assert.equal(seen.length, 0);
  const store = openBackupStore("s3://bucket", { environment });
  await store.write("a", Readable.from([Buffer.from("through the tunnel")]));
  assert.equal((await readWhole(store, "a")).toString(), "through the tunnel");
  assert.equal(seen[0], `${new URL(bucket.url).host} Basic ${btoa("user:password")}`);
  await assert.rejects(openBackupStore("s3://bucket", { environment: untrusting }).list(), /certificate/);
});

test("sends plain HTTP through http_proxy", async (t) => {
  const bucket = new Bucket();
  await bucket.open();
  t.after(() => bucket.close());
  const { address, seen } = await startProxy(t, bucket);
  // A loopback address that is not exempt from proxying.
  const endpoint = new URL(bucket.url.replace("127.0.0.1", "[::ffff:127.0.0.1]"));
  const environment = { ...bucket.variables, AWS_ENDPOINT_URL: endpoint.origin, http_proxy: address };
  await openBackupStore("s3://bucket", { environment }).write("a", Readable.from([Buffer.from("a")]));
  assert.deepEqual([seen, [...bucket.objects.keys()]], [[endpoint.host], ["a"]]);
});

test("NO_PROXY matches domains, addresses, ports and CIDR blocks", () => {
  const cases: readonly (readonly [url: string, noProxy: string, isDirect: boolean])[] = [
    ["https://s3.example.com", "", false],
    ["https://s3.example.com", "*", true],
    ["https://s3.example.com", "other, Example.COM", true],
    ["https://s3.example.com", ".example.com", true],
    ["https://s3.example.com", "*.example.com", true],
    ["https://s3.example.com", "ample.com,,", false],
    ["https://s3.example.com", "example.com:443", true],
    ["https://s3.example.com:9000", "example.com:443", false],
    ["https://10.1.2.3", "10.0.0.0/8", true],
    ["https://10.1.2.3", "10.0.0.0/16,2.3,10.0.0.0/99,fd00::/8", false],
    ["https://[fd00::1]:9000", "fd00::/8", true],
    ["https://[fd00::1]:9000", "fd00::1", true],
    ["https://[fd00::1]:9000", "[fd00::1]:9001", false],
    ["http://localhost:9000", "", true],
    ["http://s3.example.com", "", false],
  ];
  for (const [url, noProxy, isDirect] of cases) {
    const environment = { https_proxy: "proxy:3128", HTTP_PROXY: "proxy:3128", no_proxy: noProxy };
    assert.equal(proxyFor(new URL(url), environment), isDirect ? undefined : "http://proxy:3128", `${url} ${noProxy}`);
  }
  assert.throws(() => proxyFor(new URL("https://a"), { HTTPS_PROXY: "socks5://u:p@b" }), {
    message: "HTTPS_PROXY must be an http:// or https:// URL",
  });
});
