/** Tests how a member that is falling behind for lack of disk space moves its clients. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CallBatchReader } from "../../platform/native/index.js";
import type { EtcdServer } from "../../server/index.js";
import { Redirector } from "./redirector.js";

/** Returns a function that changes the member's state, starts a call, and lists what the edge was told. */
function memberWith(config: { autoWithdraw: boolean }): (state: string, isFallingBehind: boolean) => string[] {
  const told: string[] = [];
  const core = { isDiverged: false, withdrawal: { health: { state: "serving" } }, space: { isFallingBehind: false } };
  const redirector = new Redirector(
    { core, config, replies: { goAway: () => told.push("one GOAWAY") } } as unknown as EtcdServer,
    { setHandshakeDelay: (ms) => told.push(`delay ${ms}`), redirectClients: () => told.push("all GOAWAYs") },
    { endWatches: () => {}, setWithdrawn: () => {} },
  );
  return (state, isFallingBehind) => {
    core.withdrawal.health.state = state;
    core.space.isFallingBehind = isFallingBehind;
    redirector.stateChanged();
    redirector.started({ callId: 1 } as CallBatchReader);
    return told.splice(0);
  };
}

test("all clients are moved once, and new connections wait until the member has stored the entry or is offline", () => {
  const change = memberWith({ autoWithdraw: true });
  assert.deepEqual(change("serving", true), ["delay 1000", "all GOAWAYs"]);
  assert.deepEqual(change("degraded", true), []);
  assert.deepEqual(change("degraded", false), ["delay 0"]);
  assert.deepEqual(change("degraded", true), ["delay 1000", "all GOAWAYs"]);
  assert.deepEqual(change("offline", true), ["delay 0"]);
});

test("with --auto-withdraw=false, no client is moved", () => {
  assert.deepEqual(memberWith({ autoWithdraw: false })("degraded", true), []);
});
