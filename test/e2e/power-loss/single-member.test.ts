/**
 * Interrupts a single member at chosen disk operations: in its first start, in a key index checkpoint, and with
 * `kill -9` some time before a power loss. LONG=1 tries every operation of a sequence instead of a sample.
 */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { basename, join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import {
  base64,
  callAt,
  chooseSeed,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  Prng,
  temporaryDir,
  until,
  type JsonObject,
  type MemberOptions,
  type TemporaryDir,
  isLongRun,
} from "../../support/index.js";
import {
  nothingSurvives,
  onlyProcessDies,
  randomSurvival,
  VolatileDisk,
  volatileDiskSkip,
  type Trigger,
} from "./volatile-disk.js";

const seed = chooseSeed();
const prng = new Prng(seed);

let dir: TemporaryDir;
let disk: VolatileDisk;
let options: MemberOptions;
let member: Member;

const launch = (): Member => (member = Member.launch(options));
const call = (path: string, request: JsonObject = {}): Promise<JsonObject> => callAt(member.port, path, request);
const put = (key: string): Promise<unknown> => call("KV/Put", { key: base64(key), value: base64(key) });

async function keyCount(): Promise<number> {
  const { count } = await call("KV/Range", { key: base64("\0"), range_end: base64("\0"), count_only: true });
  return Number(count ?? 0);
}

/** Cuts the power, unless a trigger has already stopped the disk, and kills the member. */
async function crash(): Promise<void> {
  await disk.cutPower(nothingSurvives);
  await Promise.all([member.kill(), disk.powerOn()]);
}

/** Runs `action` and crashes at the trigger, or else after the action. Returns whether the trigger was reached. */
async function interrupt(trigger: Trigger, action: () => Promise<unknown>): Promise<boolean> {
  await disk.arm(trigger);
  let hasEnded = false;
  const ended = action().finally(() => (hasEnded = true));
  ended.catch(() => {});
  await until(() => hasEnded || disk.loss !== null, `the member reaches ${trigger.at.source}`);
  const isReached = disk.loss !== null;
  if (!isReached) await ended;
  await crash();
  return isReached;
}

async function killAt(at: RegExp, action: () => Promise<unknown>): Promise<void> {
  assert.ok(await interrupt({ at, skip: 0, survival: onlyProcessDies }, action), `${at.source} was not reached`);
}

/** Starts a member that has no keys, and checks that the keys that `write` creates survive a power loss. */
async function checkDurable(write = (): Promise<unknown> => put("a")): Promise<void> {
  await launch().ready();
  await write();
  const count = await keyCount();
  await crash();
  await launch().ready();
  assert.equal(await keyCount(), count, `acknowledged keys in ${options.dataDir}`);
  await crash();
}

async function mountDisk(diskSeed: number): Promise<void> {
  dir = await temporaryDir();
  disk = await VolatileDisk.mount(dir.path, diskSeed);
  const flags = [...longTimeoutFlags, "--snapshot-count=10", "--max-txn-ops=1000"];
  options = await optionsWithFixedIds(ourCommand(), join(dir.path, "data"), flags);
}

async function discardDisk(): Promise<void> {
  await Promise.all([member.kill(), disk.unmount()]);
  await dir.remove();
}

describe(`a single member (SEED=${seed})`, { skip: await volatileDiskSkip() }, () => {
  beforeEach(() => mountDisk(seed));
  afterEach(discardDisk);

  for (const fault of ["a power loss", "kill -9"]) {
    test(`is durable after ${fault} at any point of its first start`, async (t) => {
      const step = isLongRun() ? 1 : 20;
      for (let skip = prng.below(step); ; skip += step) {
        options = { ...options, dataDir: join(dir.path, `after-${skip}-operations`) };
        const survival = fault === "kill -9" ? onlyProcessDies : randomSurvival(prng);
        if (!(await interrupt({ at: /./, skip, survival }, () => launch().ready())))
          return t.diagnostic(`the start took fewer than ${skip + 1} operations`);
        await checkDurable();
        console.log(`durable after ${fault} at operation ${skip}`);
        // The disk keeps its files in memory, and copies them at each power loss.
        await discardDisk();
        await mountDisk(seed + skip + 1);
      }
    });
  }

  test("syncs the WAL entries that a killed process has only written", async () => {
    await launch().ready();
    await put("a");
    await killAt(/^write .*\.seg$/, () => put("b"));
    // A follower acknowledges recovered entries without writing anything, so a later sync would be too late.
    await disk.configure({ syncMsMin: 200, syncMsMax: 200 });
    const lastIndex = async (): Promise<unknown> =>
      (JSON.parse(await launch().waitForLog("restarted local member")) as JsonObject)["last-index"];
    const recovered = await lastIndex();
    await crash();
    await disk.configure({});
    assert.equal(await lastIndex(), recovered);
  });

  test("syncs the end of a bootstrap that a killed process has not synced", async () => {
    await killAt(/^unlink .*\/bootstrap$/, () => launch().ready());
    await checkDurable();
  });

  test("syncs the name of a defragmented database that a killed process has not synced", async () => {
    await launch().ready();
    await killAt(/^rename .*\/db$/, () => call("Maintenance/Defragment"));
    await checkDurable(async () => {
      for (let i = 0; i < 30; i++) await put(`key ${i}`);
      await member.waitForLog("saved snapshot to disk");
      await put("last");
    });
  });

  test("keeps large values through a torn write to a WAL segment that was recycled without zeroing", async () => {
    await launch().ready();
    // Every sector of this value equals the stale data that it replaces.
    const value = Buffer.alloc(100_000, "x").toString("base64");
    let count = 0;
    const putUpTo = async (end: number): Promise<void> => {
      for (; count < end; count++) await call("KV/Put", { key: base64(String(count)), value });
    };
    const counted = /^write .*\.seg$/;
    const survival = { sectors: 0.5, directoryChanges: 0 };
    // A segment holds about ten values, so the write usually goes to the one that the list was created for.
    const trigger = { at: /^create .*\.stale$/, counted, skip: 17, survival };
    for (let attempt = 0; attempt < 10; attempt++) {
      assert.ok(await interrupt(trigger, () => putUpTo(count + 1000)), "no segment was recycled");
      const acknowledged = count;
      const lists = readdirSync(join(options.dataDir, "member", "wal")).filter((name) => name.endsWith(".stale"));
      await launch().ready();
      // The put that was in flight may have survived too.
      assert.ok([0, 1].includes((await keyCount()) - acknowledged));
      const { kvs } = await call("KV/Range", { key: base64(String(acknowledged - 1)) });
      assert.ok((kvs as JsonObject[])[0]!["value"] === value, "the last acknowledged value differs");
      const truncation = member.log.find((line) => line.includes("truncated an unacknowledged torn write"));
      if (lists.some((name) => truncation?.includes(basename(name, ".stale")))) return;
    }
    assert.fail("no write to a segment with stale data was torn");
  });

  test("keeps its keys through power losses in compactions and key index checkpoints", async () => {
    // The member then compares a key index from a checkpoint with the database.
    options = { ...options, env: { PATH: process.env["PATH"], ETCD_VERIFY: "all" } };
    await launch().ready();
    // A store with fewer than 50,000 records has no checkpoint.
    let count = 0;
    while (count < 52_000) {
      const success = Array.from({ length: 1000 }, () => ({ request_put: { key: base64(String(count++)) } }));
      await call("KV/Txn", { success });
    }
    const points = [/^sync .*\/db$/, /^write .*\.key-index\.new$/, /^rename .*\.key-index$/];
    for (let round = 0; round < (isLongRun() ? 18 : 3); round++) {
      const { header } = await call("KV/DeleteRange", { key: base64(String(--count)) });
      // The name of a checkpoint can survive without its contents.
      const survival = { sectors: prng.pick([0, 0.5, 0.99]), directoryChanges: 1 };
      await interrupt({ at: points[round % points.length]!, skip: 0, survival }, async () => {
        await call("KV/Compact", { revision: (header as JsonObject)["revision"]!, physical: true });
        // The checkpoint follows once the member is idle.
        await member.exited;
      });
      await launch().ready();
      assert.equal(await keyCount(), count);
    }
  });
});
