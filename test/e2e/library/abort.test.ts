/** Aborting the calls of the client library that wait for the server. */
import assert from "node:assert/strict";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Abortable, Client, Session } from "../../../src/client/library/index.js";
import { libraryTest, longTtl, reader } from "./harness.js";

type Call = (options: Abortable) => Promise<unknown>;

const keyspaceCalls = (client: Client): Call[] => [
  (options) => client.get("k", options),
  (options) => client.put("k", "", options),
  (options) => client.delete("k", options),
  (options) => client.deleteAll({ prefix: "k" }, options),
  (options) => client.count(options),
  (options) => reader(client.list(options))(),
  (options) => reader(client.keys(options))(),
  (options) => reader(client.usage(options))(),
  (options) => client.atomic().put("k", "").commit(options),
  (options) => client.transact((transaction) => transaction.get("k"), options),
  (options) => reader(client.watch(options))(),
  (options) => client.live(options),
];

const coordinationCalls = (client: Client, session: Session): Call[] => [
  (options) => client.session(options),
  (options) => client.leader("e", options),
  (options) => reader(client.observeLeader("e", options))(),
  (options) => client.discover("s", options),
  (options) => client.barrier("b").hold(options),
  (options) => client.barrier("b").release(options),
  (options) => client.barrier("b").wait(options),
  (options) => client.queue("q").push("", options),
  (options) => client.queue("q").take(session, options),
  (options) => session.lock("l", options),
  (options) => session.tryLock("l", options),
  (options) => session.readLock("l", options),
  (options) => session.campaign("e", "", options),
  (options) => session.enterBarrier("d", 2, options),
];

const adminCalls = ({ leases, cluster, maintenance, auth, tenants }: Client, endpoint: string): Call[] => [
  (options) => leases.grant(60, options),
  (options) => leases.get(1n, options),
  (options) => leases.revoke(1n, options),
  (options) => cluster.members(options),
  (options) => cluster.promoteMember(1n, options),
  (options) => maintenance.status(endpoint, options),
  (options) => maintenance.defragment(endpoint, options),
  (options) => maintenance.compact(1, options),
  (options) => maintenance.alarms(options),
  (options) => reader(maintenance.snapshot(options))(),
  (options) => auth.users(options),
  (options) => auth.addRole("r", options),
  (options) => tenants.list(options),
];

libraryTest("an abort ends each kind of call while the server does not respond", {}, async (fixture) => {
  const { client, proxy } = await fixture.proxied();
  const session = await client.session(longTtl);
  proxy.silence();
  const calls = [
    ...keyspaceCalls(client),
    ...coordinationCalls(client, session),
    ...adminCalls(client, proxy.endpoint),
  ];
  const reason = new Error("aborted by the test");
  // A write that may have been sent reports an unknown outcome instead.
  const isAbort = (error: Error): boolean => error === reason || error.cause === reason;
  await Promise.all(
    calls.map(async (call) => {
      const controller = new AbortController();
      const rejected = assert.rejects(call({ signal: controller.signal }), isAbort, String(call));
      await nextTurn();
      controller.abort(reason);
      await rejected;
    }),
  );
});
