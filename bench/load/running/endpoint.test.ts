import assert from "node:assert/strict";
import { promises as dns } from "node:dns";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { test } from "node:test";
import { readEndpoint, resolveEndpoints } from "./endpoint.js";

test("parses host and port, with or without a scheme", () => {
  assert.deepEqual(readEndpoint("etcd-1.example:2379", false), { host: "etcd-1.example", port: 2379, isSecure: false });
  assert.deepEqual(readEndpoint("http://10.0.0.1:2379/", false), { host: "10.0.0.1", port: 2379, isSecure: false });
  assert.deepEqual(readEndpoint("https://[::1]:2379", false), { host: "::1", port: 2379, isSecure: true });
});

test("TLS flags apply only to endpoints without a scheme", () => {
  assert.equal(readEndpoint("a:1", true).isSecure, true);
  assert.equal(readEndpoint("http://a:1", true).isSecure, false);
});

test("rejects malformed endpoints, without repeating a password", () => {
  for (const text of ["", "etcd-1", "etcd-1:", "a:0", "a:65536", "a:b", "ftp://a:1", "a:1/v3", "::1:2379"]) {
    assert.throws(() => readEndpoint(text, false), /is not host:port/, text);
  }
  assert.throws(() => readEndpoint("https://root:secret@a:1", false), /^(?!.*secret).*use --user/);
});

test("rejects mixed schemes and repeated addresses", async () => {
  await assert.rejects(resolveEndpoints(["https://127.0.0.1:1", "127.0.0.1:2"], false), /all endpoints or none/);
  await assert.rejects(resolveEndpoints(["http://127.0.0.1:1", "127.0.0.1:1"], false), /same IP address and port/);
});

test("resolves an empty host to this machine, and a name to the address that accepts connections", async (t) => {
  const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  t.mock.method(dns, "lookup", async () => [{ address: "::1" }, { address: "127.0.0.1" }]);
  for (const host of ["", "etcd.test"])
    assert.equal((await resolveEndpoints([`${host}:${port}`], false))[0]!.host, "127.0.0.1");
});
