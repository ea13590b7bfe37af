/** Tests members that GOMAXPROCS sizes for more cores than the machine may have. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test, type TestContext } from "node:test";
import { longTimeoutFlags, Member, optionsWithFixedIds, ourCommand, temporaryDir } from "../support/index.js";

async function start(t: TestContext, env: Record<string, string>): Promise<Member> {
  const { path, remove } = await temporaryDir();
  const options = await optionsWithFixedIds(ourCommand(), path, longTimeoutFlags);
  const member = Member.launch({ ...options, env: { PATH: process.env["PATH"]!, ...env } });
  t.after(() => member.kill().then(remove));
  await member.ready();
  return member;
}

/** Each of glibc's arenas but the first is an aligned block of 64 MiB, whose unused end is inaccessible. */
function arenasOf({ pid }: Member): number {
  const block = /^\w+[048c]000000-(\w+) rw-p 0+ 00:00 0 *\n\1-\w+[048c]000000 ---p/gm;
  return 1 + (readFileSync(`/proc/${pid}/maps`, "latin1").match(block)?.length ?? 0);
}

test("GOMAXPROCS sets the number of cores and of malloc's arenas, unless MALLOC_ARENA_MAX is set", async (t) => {
  const member = await start(t, { GOMAXPROCS: "6" });
  await member.waitForLog('"max-cpu-set":6');
  assert.equal(arenasOf(member), 6);
  assert.equal(arenasOf(await start(t, { GOMAXPROCS: "6", MALLOC_ARENA_MAX: "2" })), 2);
});
