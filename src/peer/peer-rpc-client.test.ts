import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import { connect, Socket, type AddressInfo } from "node:net";
import { test } from "node:test";
import { OwnRequests } from "./caller-proof.js";
import { PeerAgent, type PeerDialer } from "./peer-dialer.js";
import { callPeer } from "./peer-rpc-client.js";

test("a hash request to an unreachable peer fails at the connection timeout, not at the longer work timeout", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const dialer = { connect: () => Object.assign(new Socket(), { connecting: true }) } as unknown as PeerDialer;
  const limits = { timeoutMs: 2000, workTimeoutMs: 7000 };
  const response = callPeer(
    ["http://silent:2380"],
    { topic: "hashKv", revision: 1 },
    { ...limits, headers: {}, dialer, agent: new PeerAgent(), ownRequests: new OwnRequests() },
  );
  t.mock.timers.tick(2000);
  assert.equal(await response, null);
});

test("the timeout of a hash request grows with the size of the store", async (t) => {
  const server = createServer().listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const dialer = { connect: () => connect(port, "127.0.0.1") } as unknown as PeerDialer;
  const limits = { timeoutMs: 2000, workTimeoutMs: 7000 };
  const isAnsweredAfterMinute = async (storeBytes: number): Promise<boolean> => {
    const result = callPeer(
      ["http://slow:2380"],
      { topic: "hashKv", revision: 1, storeBytes },
      { ...limits, headers: {}, dialer, agent: new PeerAgent(), ownRequests: new OwnRequests() },
    );
    const [, response] = (await once(server, "request")) as [unknown, ServerResponse];
    t.mock.timers.tick(60_000);
    response.end('{"header":{"revision":1},"hash":5,"hash_revision":1}');
    return (await result) !== null;
  };
  assert.deepEqual([await isAnsweredAfterMinute(2 ** 30), await isAnsweredAfterMinute(2 ** 32)], [false, true]);
});
