import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { silentLogger } from "../platform/base/index.js";
import { OwnRequests } from "./caller-proof.js";
import { PeerAgent, PeerDialer } from "./peer-dialer.js";
import { PeerTls } from "./peer-tls.js";
import { fetchStore } from "./store-download.js";
import { TransferTimeouts } from "./transfer-timeouts.js";

for (const hasBegun of [false, true]) {
  test(
    `a download ends if the peer's host is reset ${hasBegun ? "during" : "before"} the response`,
    { timeout: 60_000 },
    async (t) => {
      // Like a host that is back at once, it accepts new connections, and rejects an old one only when data arrives.
      const used = new Set<Socket>();
      const server = createServer({ keepAliveTimeout: 60_000 }, ({ url, socket }, response) => {
        if (used.has(socket)) socket.resetAndDestroy();
        else if (url === "/version") response.end();
        else if (hasBegun) response.write("first part");
        used.add(socket);
      });
      await once(server.listen(0, "127.0.0.1"), "listening");
      t.after(() => server.close().closeAllConnections());
      const store = await fetchStore([`http://127.0.0.1:${(server.address() as AddressInfo).port}`], {
        timeoutMs: 60_000,
        workTimeoutMs: 60_000,
        idleTimeoutMs: 1,
        headers: {},
        dialer: new PeerDialer(new PeerTls(null, silentLogger)),
        agent: new PeerAgent(),
        ownRequests: new OwnRequests(),
      });
      if (hasBegun) await assert.rejects(buffer(store!), /aborted/);
      else assert.equal(store, null);
    },
  );
}

test("only progress restarts the timeout of a transfer whose peer may have been reset", () => {
  const set: number[] = [];
  const connection = { setTimeout: (idleMs: number) => set.push(idleMs) };
  const timeouts = new TransferTimeouts(5000);
  timeouts.progressed(connection);
  timeouts.peerMayHaveReset();
  timeouts.peerMayHaveReset();
  timeouts.progressed(connection, 2 ** 30);
  assert.deepEqual(set, [300_000, 5000, 330_000]);
});
