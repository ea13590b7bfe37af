import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { silentLogger } from "../platform/base/index.js";
import { PeerDialer } from "./peer-dialer.js";
import { PeerTls } from "./peer-tls.js";

/** Returns the error that a TLS dial gets from a server that sends `response`. */
async function dialErrorFor(response: string | Uint8Array): Promise<string> {
  const server = createServer((socket) => socket.on("error", () => {}).once("data", () => socket.end(response)));
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const tls = new PeerTls(null, silentLogger);
  const socket = new PeerDialer(tls).connect({ host: "127.0.0.1", port }, true);
  const [error] = (await once(socket, "error")) as [Error];
  server.close();
  tls.close();
  return error.message;
}

test("reports a failed TLS handshake in etcd's wording", async () => {
  assert.equal(
    await dialErrorFor("HTTP/1.1 400 Bad Request\r\n\r\n"),
    "tls: first record does not look like a TLS handshake",
  );
  // A fatal alert.
  assert.equal(await dialErrorFor(Buffer.from([21, 3, 3, 0, 2, 2, 42])), "remote error: tls: bad certificate");
});
