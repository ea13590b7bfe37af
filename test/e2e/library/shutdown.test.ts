/** What closing a client or a session waits for. */
import assert from "node:assert/strict";
import { ClosedError, OutcomeUnknownError } from "../../../src/client/library/index.js";
import { until } from "../../support/index.js";
import { abortOf, libraryTest, longTtl, track } from "./harness.js";

libraryTest("close() waits for lead() tasks and writes in flight, up to a limit", {}, async (fixture) => {
  const { admin } = fixture;
  for (const closed of ["client", "session"] as const) {
    const client = await fixture.connect();
    const session = await client.session(longTtl);
    let closing: Promise<void> | undefined;
    const leading = session.lead("cron", async (signal, leadership) => {
      closing = { client, session }[closed].close();
      await abortOf(signal);
      for (const step of ["1", "2", "last"]) await client.atomic().check(leadership).put(closed, step).commit();
    });
    await assert.rejects(leading, ClosedError);
    await closing;
    assert.deepEqual([(await admin.get(closed))?.value, await admin.leader("cron")], ["last", undefined]);
  }

  const { client, proxy } = await fixture.proxied();
  const held = proxy.holdResponsesTo("in flight");
  const write = client.put("in flight", "");
  const closing = track(client.close());
  await fixture.untilCount("in flight", 1);
  await assert.rejects(client.put("too late", ""), ClosedError);
  assert.equal(closing.isSettled, false);
  (await held)();
  await Promise.all([write, closing.promise]);

  const hasty = await fixture.proxied({ closeTimeoutMs: 50 });
  let isLeading = false;
  void (await hasty.client.session(longTtl)).lead("stuck", () => new Promise(() => (isLeading = true)));
  await until(() => isLeading, "the task runs");
  hasty.proxy.loseResponseTo("lost");
  const lost = assert.rejects(hasty.client.put("lost", ""), OutcomeUnknownError);
  await hasty.client.close();
  await lost;
  assert.notEqual(await admin.leader("stuck"), undefined, "the lease of a running task is left to expire");
});
