import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import type { EtcdClient } from "./etcd-client.js";
import { LeaseSession, renewals } from "./lease-session.js";

/** Returns a mock cluster that grants leases of `TTL` seconds and never responds to keepalives. */
function silentCluster(TTL: number) {
  let open = 0;
  const client = {
    invoke: async () => ({ ID: 7n, TTL }),
    open: async () => {
      open++;
      let onCancel = (): void => {};
      const ended = new Promise<void>((resolve) => (onCancel = resolve));
      return {
        send: () => {},
        async *messages() {
          await ended;
          yield* [];
        },
        cancel: () => {
          if (open > 0) open--;
          onCancel();
        },
      };
    },
    failOver: () => {},
    closed: new AbortController().signal,
  };
  return { client: client as unknown as EtcdClient, open: () => open };
}

test("treats a lease as expired and stops renewing it after a whole TTL without a response", async () => {
  const { client, open } = silentCluster(1);
  const session = await LeaseSession.open(client, 1);
  assert.ok(session.isAlive);
  await session.ended;
  assert.equal(session.isAlive, false);
  assert.equal(open(), 0);
});

test("supports a TTL longer than the maximum delay of Node's timers", async () => {
  const monthSeconds = 30 * 24 * 3600;
  const session = await LeaseSession.open(silentCluster(monthSeconds).client, monthSeconds);
  assert.equal(await Promise.race([session.ended, delay(20, "alive")]), "alive");
  session.abandon();
  await session.ended;
});

test("a single renewal waits indefinitely instead of reporting the lease as expired", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const response = renewals(silentCluster(1).client, 7n, { isOnce: true }).next();
  t.mock.timers.tick(60_000);
  assert.equal(await Promise.race([response, delay(20, "waits")]), "waits");
});
