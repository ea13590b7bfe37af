/** Checks that leases of a process that is paused with SIGSTOP still expire, and not early. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import {
  base64,
  callAt,
  decodeMessage,
  encodeMessage,
  GrpcStream,
  Member,
  optionsWithFixedIds,
  ourCommand,
  putWithLease,
  temporaryDir,
  type JsonObject,
} from "../support/index.js";

/** Lease TTLs in seconds. The pause is longer than the first and shorter than the second. */
const ttls = [2, 5] as const;

/** Returns the time of each key's delete event, in milliseconds after `from`. */
const deletions = async (stream: GrpcStream, from: number): Promise<Map<string, number>> => {
  const gone = new Map<string, number>();
  while (gone.size < ttls.length) {
    for (const message of await stream.next()) {
      const { plain } = decodeMessage("etcdserverpb.WatchResponse", message);
      for (const { kv } of (plain["events"] ?? []) as JsonObject[]) {
        gone.set(String((kv as JsonObject)["key"]), performance.now() - from);
      }
    }
  }
  return gone;
};

const pauseMs = 3000;

test("leases of a paused process still expire, and not early", async () => {
  const dir = await temporaryDir();
  const member = await Member.start(await optionsWithFixedIds(ourCommand(), join(dir.path, "data")));
  try {
    const { port } = member;
    const stream = new GrpcStream(port, "/etcdserverpb.Watch/Watch");
    const create = { key: base64("lease"), range_end: base64("leasf"), filters: [0] };
    stream.send(encodeMessage("etcdserverpb.WatchRequest", { create_request: create }));
    await stream.next();
    const from = performance.now();
    const ids = await Promise.all(ttls.map((ttl) => putWithLease(port, `lease ${ttl}`, ttl)));
    process.kill(member.pid, "SIGSTOP");
    await delay(pauseMs);
    process.kill(member.pid, "SIGCONT");
    const renewed = await callAt(port, "Lease/LeaseTimeToLive", { ID: ids[1]! });
    assert.ok(Number(renewed["TTL"] ?? 0) <= 5 - pauseMs / 1000, "the pause counts against the TTL");
    const gone = await deletions(stream, from);
    for (const ttl of ttls) {
      const ms = gone.get(base64(`lease ${ttl}`))!;
      assert.ok(ms >= ttl * 1000, `the ${ttl} s lease expired after ${ms} ms`);
    }
    assert.deepEqual((await callAt(port, "Lease/LeaseLeases", {}))["leases"], undefined);
    stream.close();
  } finally {
    process.kill(member.pid, "SIGCONT");
    await member.kill();
    await dir.remove();
  }
});
