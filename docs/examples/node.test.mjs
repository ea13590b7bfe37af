// Run with `node --test`.
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, beforeEach, test } from "node:test";
import { SessionLostError } from "etcd-ts/client";
import { startEtcd } from "etcd-ts/testing";

const server = await startEtcd({ seed: { greeting: "hello" } });
beforeEach(() => server.reset());
after(() => server.close());

test("deletes the greeting", async () => {
  assert.equal(await server.client.delete("greeting"), true);
});

test("starts from the seed again", async () => {
  assert.equal((await server.client.get("greeting"))?.value, "hello");
});

test("notices a lost lock", async () => {
  const session = await server.client.session();
  const { signal } = await session.lock("job");
  await Promise.all([once(signal, "abort"), server.expireLease(session)]);
  assert.ok(signal.reason instanceof SessionLostError);
});
