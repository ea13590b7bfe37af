/**
 * Tests that the first tenant setting requires every member's support, and that the error names a member that lacks it.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { EtcdError } from "../../proto/errors/index.js";
import type { Member } from "../../state/membership/index.js";
import { decodeTenantChangeRequest, encodeTenantChangeRequest, newTenantSetting } from "../../proto/index.js";
import { FakePeers } from "./fake-peers.test-support.js";
import { ClusterView } from "./cluster-view.js";
import { TenantSettings } from "./tenant-settings.js";

const request = encodeTenantChangeRequest({ setting: { quota: { prefix: Buffer.from("a"), keys: 1 } } });

/** Returns the outcome of a change, given whether each peer supports tenant settings (null if it is unreachable). */
function outcomeOf(others: readonly (boolean | null)[], isOn = false): string | readonly bigint[] {
  const members = [true, ...others].map((_, i): Member => {
    return { id: BigInt(i + 1), name: `m${i + 1}`, peerURLs: [], clientURLs: [], isLearner: false };
  });
  const downgrade = { enabled: false, targetVersion: "" };
  let outcome: string | readonly bigint[] = "nothing";
  const peers = new FakePeers(({ peer, respond }) => {
    const runsEtcdTs = others[Number(peer.id) - 2]!;
    respond(runsEtcdTs === null ? null : { value: { server: "3.7.5", cluster: "3.7.0", runsEtcdTs, backsUp: false } });
  });
  const settings = new TenantSettings(
    {
      view: new ClusterView(1n, { members, removedMembers: [], clusterVersion: "3.7.0", downgrade }),
      network: { sendRequest: peers.sendRequest.bind(peers), requireTenants: () => {} },
      raft: { node: { compactedIndex: 0 }, cutUpTo: () => {} },
      requests: {
        propose: (_field, bytes, start, end) => {
          outcome = decodeTenantChangeRequest(bytes, start, end).members;
          return null;
        },
        flush: () => {},
      },
      replies: { error: (_callId: number, error: EtcdError) => void (outcome = error.message), flush: () => {} },
    },
    { settings: isOn ? [newTenantSetting()] : [], changedIndex: isOn ? 3 : 0 },
  );
  settings.change(5, 0, request, 0, request.length);
  return outcome;
}

test("proposes a change together with the members that support it", () => {
  assert.deepEqual(outcomeOf([]), [1n]);
  assert.deepEqual(outcomeOf([true, true]), [1n, 2n, 3n]);
});

test("the error names a member that lacks support or is unreachable", () => {
  assert.match(String(outcomeOf([true, false])), /member m3 \(3\) has not confirmed support/);
  assert.match(String(outcomeOf([null, true])), /member m2 \(2\) has not confirmed support/);
  assert.deepEqual(
    outcomeOf([null, true], true),
    [1n, 2n, 3n],
    "no check is needed, because unsupported members are rejected after the first setting",
  );
});

test("rejects unsupported members until the log has no entries that were subject to tenant settings", () => {
  const required: boolean[] = [];
  const cuts: number[] = [];
  const node = { compactedIndex: 0 };
  const settings = new TenantSettings(
    {
      view: { members: new Map(), others: [] },
      network: { sendRequest: () => {}, requireTenants: (isRequired) => required.push(isRequired) },
      raft: { node, cutUpTo: (index) => cuts.push(index) },
      requests: { propose: () => null, flush: () => {} },
      replies: { error: () => {}, flush: () => {} },
    },
    { settings: [newTenantSetting()], changedIndex: 5 },
  );
  settings.state = { settings: [], changedIndex: 9 };
  settings.tick();
  assert.deepEqual([required.splice(0), cuts], [[true, true], [9]]);
  node.compactedIndex = 9;
  settings.tick();
  settings.tick();
  assert.deepEqual(required, [false]);
});
