/**
 * Steps the wall clock forward and back, while the member runs and between runs. Leases must still expire, but not
 * early; no data may be lost; and requests must keep working. libfaketime fakes only the wall clock and leaves the
 * monotonic clock alone, as when an operator or NTP sets the time.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import {
  base64,
  callAt,
  freePorts,
  Member,
  ourCommand,
  putWithLease,
  temporaryDir,
  until,
  type JsonObject,
} from "../support/index.js";

const daySeconds = 86_400;
const longTtl = 50_000;
/** The long lease's remaining TTL falls below this only if it was affected by a clock step. */
const longTtlMin = 25_000;

/** Returns the library to preload to fake the clock, or the reason why it is unavailable. */
function fakeClock(): { library: string } | string {
  const result = spawnSync("faketime", ["-m", "-f", "+0s", "env"], { encoding: "utf8" });
  const library = /^LD_PRELOAD=(\S+)$/m.exec(result.stdout ?? "")?.[1];
  return library === undefined ? "faketime is not installed" : { library };
}

const clock = fakeClock();
const skip = typeof clock === "string" ? clock : false;

async function put(port: number, key: string, lease = "0"): Promise<number> {
  const { header } = await callAt(port, "KV/Put", { key: base64(key), lease });
  return Number((header as JsonObject)["revision"]);
}

async function has(port: number, key: string): Promise<boolean> {
  const { count } = await callAt(port, "KV/Range", { key: base64(key) });
  return Number(count ?? 0) === 1;
}

async function grant(port: number, ttl: number): Promise<string> {
  return String((await callAt(port, "Lease/LeaseGrant", { TTL: String(ttl) }))["ID"]);
}

/** Returns the lease's remaining TTL in seconds, or -1 if it no longer exists. */
async function timeToLive(port: number, id: string): Promise<number> {
  return Number((await callAt(port, "Lease/LeaseTimeToLive", { ID: id }))["TTL"]);
}

/** Checks that a one-second lease expires and that its key is deleted. */
async function checkLeaseExpires(port: number, key: string): Promise<void> {
  const id = await putWithLease(port, key, 1);
  await until(async () => (await timeToLive(port, id)) === -1, "the one-second lease expires");
  assert.equal(await has(port, key), false);
}

test("tolerates wall clock steps in both directions, while running and between runs", { skip }, async (t) => {
  assert.ok(typeof clock !== "string");
  const dir = await temporaryDir();
  const offset = join(dir.path, "offset");
  const setClock = (days: number): void =>
    writeFileSync(offset, `${days < 0 ? "-" : "+"}${Math.abs(days) * daySeconds}s\n`);
  const [clientPort = 0, peerPort = 0] = await freePorts(2);
  const options = {
    command: ourCommand(),
    dataDir: join(dir.path, "data"),
    clientPort,
    peerPort,
    env: {
      PATH: process.env["PATH"] ?? "",
      LD_PRELOAD: clock.library,
      FAKETIME_TIMESTAMP_FILE: offset,
      FAKETIME_NO_CACHE: "1",
      FAKETIME_DONT_FAKE_MONOTONIC: "1",
    },
  };
  setClock(0);
  let member = await Member.start(options);
  // Clean up on failure too, because a running member would keep this process alive.
  t.after(async () => {
    await member.kill();
    await dir.remove();
  });
  const long = await grant(clientPort, longTtl);
  await put(clientPort, "leased", long);
  let revision = await put(clientPort, "kept");
  for (const days of [1, -2]) {
    setClock(days);
    await checkLeaseExpires(clientPort, `short${days}`);
    assert.ok((await timeToLive(clientPort, long)) > longTtlMin, `${days} days: a lease expired early`);
  }
  for (const days of [-400, 400]) {
    await member.kill();
    setClock(days);
    member = await Member.start(options);
    const { ts } = JSON.parse(member.log[0]!) as { ts: string };
    const shown = (Date.parse(ts) - Date.now()) / (1000 * daySeconds);
    assert.ok(Math.abs(shown - days) < 1, `the clock shows ${ts}, not ${days} days off`);
    assert.ok((await timeToLive(clientPort, long)) > longTtlMin, `${days} days: a lease expired early`);
    for (const key of ["leased", "kept"]) assert.ok(await has(clientPort, key), key);
    const after = await put(clientPort, "kept");
    assert.ok(after > revision);
    revision = after;
    await checkLeaseExpires(clientPort, `restarted${days}`);
  }
});
