import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer as createHttp2Server } from "node:http2";
import { createServer, type AddressInfo, type Server } from "node:net";
import { test, type TestContext } from "node:test";
import { EtcdClient } from "./etcd-client.js";
import { framed } from "./core/index.js";

/** A generous timeout that only stops hung tests. */
const hangTimeout = { timeout: 600_000 };

async function listening(t: TestContext, server: Server): Promise<string> {
  t.after(() => server.close());
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("drops the connection to a silently dead server after a call is canceled", hangTimeout, async (t) => {
  const emptySettings = Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]);
  const gone = createServer((socket) => socket.on("error", () => {}).write(emptySettings));
  const serving = createHttp2Server().on("stream", (stream) => {
    stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
    stream.end(framed(Buffer.from("here")));
  });
  const endpoint = await listening(t, gone);
  const client = new EtcdClient({ endpoints: [endpoint], keepAlive: { everyMs: 0, timeoutMs: 10 } });
  t.after(() => client.close());
  await client.open("/Watch");
  // The dead server accepts no further connections.
  gone.close();
  client.endpoints = [endpoint, await listening(t, serving as unknown as Server)];
  const aborter = new AbortController();
  const canceledCall = client.call("/Put", Buffer.alloc(0), { signal: aborter.signal });
  // Abort only after the request has been sent.
  setImmediate(() => aborter.abort());
  await assert.rejects(canceledCall, /context canceled/);
  const response = await client.call("/Range", Buffer.alloc(0), { isRepeatable: true });
  assert.equal(Buffer.from(response).toString(), "here");
});
