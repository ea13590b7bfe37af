import assert from "node:assert/strict";
import { promises as dns } from "node:dns";
import { once } from "node:events";
import { createServer as createHttp2Server } from "node:http2";
import { createServer, type AddressInfo, type Server, type Socket } from "node:net";
import { test, type TestContext } from "node:test";
import { Connector } from "./connector.js";

async function listening(t: TestContext, server: Server): Promise<string> {
  t.after(() => server.close());
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("skips an endpoint that accepts connections but stays silent, and closes its connection", async (t) => {
  const silent = createServer();
  const accepted = once(silent, "connection") as Promise<[Socket]>;
  const closing = createServer((socket) => socket.destroy());
  // An HTTP/2 server is a node:net server.
  const serving = createHttp2Server() as unknown as Server;
  const endpoints = [await listening(t, silent), await listening(t, closing), await listening(t, serving)];
  const connector = new Connector({ endpoints, hasTls: false, dialSecure: () => assert.fail("not a TLS endpoint") });
  const { endpoint, connection } = (await connector.connect(new AbortController().signal))!;
  assert.equal(endpoint, endpoints[2]);
  connection.destroy(new Error("done"));
  const [socket] = await accepted;
  socket.on("error", () => {}).resume();
  await once(socket, "close");
});

test(
  "tries each address of a name, prefers those that it has not left, and resolves the name again",
  { skip: process.platform !== "linux" },
  async (t) => {
    const endpoint = (
      await listening(
        t,
        createServer((socket) => socket.on("error", () => {}).resume()),
      )
    ).replace("127.0.0.1", "etcd.test");
    for (const host of ["127.0.0.2", "127.0.0.3"]) {
      const server = createHttp2Server().listen(Number(endpoint.split(":")[1]), host);
      t.after(() => server.close());
      await once(server, "listening");
    }
    const connector = new Connector({
      endpoints: ["hung.test:1", endpoint],
      hasTls: false,
      dialSecure: () => assert.fail("not a TLS endpoint"),
    });
    let records: number[] = [];
    t.mock.method(dns, "lookup", async (name: string) =>
      name === "hung.test" ? new Promise(() => {}) : records.map((n) => ({ address: `127.0.0.${n}` })),
    );
    const visited = [];
    for (records of [
      [1, 2],
      [2, 3],
      [3, 2],
    ]) {
      const { address, connection } = (await connector.connect(new AbortController().signal))!;
      connection.destroy(new Error("done"));
      connector.avoid(endpoint, address.ip);
      visited.push(address.ip);
    }
    assert.deepEqual(visited, ["127.0.0.2", "127.0.0.3", "127.0.0.2"]);
  },
);

test("an address that cannot be reached does not hide the error of the first address", async (t) => {
  t.mock.method(dns, "lookup", async () => [{ address: "127.0.0.1" }, { address: "::1" }]);
  const stop = new AbortController();
  const errors = [new Error("bad certificate"), Object.assign(new Error("no IPv6"), { code: "ENETUNREACH" })];
  const dialSecure = (): never => {
    if (errors.length === 0) stop.abort();
    throw errors.shift() ?? new Error("stopped");
  };
  const connector = new Connector({ endpoints: ["etcd.test:1"], hasTls: true, dialSecure });
  await connector.connect(stop.signal);
  assert.equal(connector.lastError, "bad certificate");
});
