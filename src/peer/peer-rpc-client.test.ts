import assert from "node:assert/strict";
import { Socket } from "node:net";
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
