/** Tests that each check of `StoreProbe` detects a member with the corresponding defect. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { base64, type JsonObject } from "../../support/index.js";
import { scheduleOf } from "./schedule.js";
import { guest, StoreProbe, type Endpoint, type StoreOutcome } from "./store-probe.js";
import { differencesOf, verdictOf } from "./verdict.js";

/** Returns the fields to change in a correct response, an error message, or false for neither. */
type Defect = (request: JsonObject, token: string | undefined) => JsonObject | string | false;

const at = (revision: number): JsonObject => ({ header: { revision } });

/** Probes a member at revision 5, and again a minute after the guest's revocation and a write of revision 9. */
async function probe(defect: Defect, reconnects = false): Promise<StoreOutcome> {
  let isLater = false;
  const call: Endpoint["call"] = (_path, request, token) => {
    if (reconnects) endpoint.connectionCount++;
    const change = isLater && (defect(request, token) || (token === guest && "permission denied"));
    if (typeof change === "string") return Promise.reject(new Error(change));
    const page = { count: 2, kvs: [{ key: base64("own/1"), mod_revision: 5 }], more: !("revision" in request) };
    return Promise.resolve({
      ...at(isLater ? 9 : 5),
      ...page,
      token: request["name"] ?? "",
      ...(change !== false && change),
    });
  };
  const endpoint = { connectionCount: 1, call };
  const clock = test.mock.method(performance, "now", () => (isLater ? 61_000 : 0));
  const store = new StoreProbe(endpoint, true);
  assert.ok(!store.isReady);
  await store.round();
  assert.ok(store.isReady);
  isLater = true;
  await store.round();
  await store.round();
  clock.mock.restore();
  const write = { key: "busy", revision: 9, atMs: 1000 };
  return store.outcome({ startMs: 0, endMs: 70_000, writes: [write] }, write);
}

/** Returns the verdict after one run, and its reasons. */
async function judge(ours: Defect, etcd: Defect = () => false): Promise<string> {
  const result = async (defect: Defect) => ({ outcomes: [], stores: [await probe(defect)], failedMembers: 0 });
  const run = { ours: await result(ours), etcd: await result(etcd) };
  const differences = differencesOf({ ...scheduleOf(1), clients: [] }, run);
  return [verdictOf([differences]).kind, ...differences.map(({ subject }) => subject)].join("; ");
}

const wrongResults: Readonly<Record<string, Defect>> = {
  "the revision went back": (request) => request["serializable"] === true && at(5),
  "future revision": (request) => "revision" in request && "required revision is a future revision",
  "the pages of a list": (request) => "revision" in request && { kvs: [{ mod_revision: 10 }] },
  "invalid auth token": (_, token) => token === "root" && "invalid auth token",
  "a revoked user read": (_, token) => token === guest && {},
};

for (const [text, defect] of Object.entries(wrongResults))
  test(`a wrong result fails the first run, whatever etcd does: ${text}`, async () => {
    assert.match(await judge(defect, defect), new RegExp(`^failed; .*${text}`));
  });

test("a new connection may reach a member that has restarted", async () => {
  for (const text of ["the revision went back", "future revision", "invalid auth token"])
    assert.deepEqual((await probe(wrongResults[text]!, true)).wrongResults, []);
});

test("frozen keys and permissions fail the first run, unless etcd serves them too", async () => {
  const frozen: Defect = (request) => (request["serializable"] === true ? at(5) : "timed out");
  assert.equal(await judge(frozen, () => "connection refused"), "failed; m0: staleMs; m0: revokedMs");
  assert.equal(await judge(frozen, frozen), "passed");
});

test("logins that hang are an outage", async () => {
  assert.equal(await judge(() => false), "passed");
  assert.equal(await judge((request) => "password" in request && "timed out"), "undecided; m0: login outageMs");
});
