/**
 * Kills a member with SIGKILL during a physical compaction. After the restart the compaction must resume. When it
 * finishes, all buckets must have the same hash as on a member with the same history that was never killed. Concurrent
 * watches must see each event in their range exactly once, in order.
 * SEED=<n> replays a run, and KILLS=<n> sets the number of kills.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import {
  base64,
  chooseSeed,
  decodeMessage,
  encodeMessage,
  GrpcClient,
  longTimeoutFlags,
  Member,
  optionsWithFixedIds,
  ourCommand,
  Prng,
  rpcTypes,
  temporaryDir,
  type JsonObject,
} from "../support/index.js";
import { CrashWatcher } from "./crash-watch.js";
import { History, type Change } from "./history.js";

const kills = Number(process.env["KILLS"] ?? 4);
const keys = 50;

const call = async (port: number, service: string, method: string, request: JsonObject): Promise<JsonObject> => {
  const types = rpcTypes(`etcdserverpb.${service}`, method);
  const client = new GrpcClient(port);
  try {
    const reply = await client.unary(`/etcdserverpb.${service}/${method}`, encodeMessage(types.request, request));
    const [message] = reply.messages;
    return message === undefined ? { code: reply.status } : decodeMessage(types.response, message).plain;
  } finally {
    client.close();
  }
};

const drawChanges = (prng: Prng, count: number): Change[] =>
  Array.from({ length: count }, (): Change => {
    const key = `k${prng.below(keys)}`;
    return prng.oneIn(5) ? { kind: "delete", key } : { kind: "put", key, value: prng.bytes(50).toString("hex") };
  });

/** Sends each change as a separate request. */
const write = async (port: number, changes: readonly Change[]): Promise<void> => {
  for (const change of changes) {
    const key = base64(change.key);
    const { code = 0 } =
      change.kind === "delete"
        ? await call(port, "KV", "DeleteRange", { key })
        : await call(port, "KV", "Put", { key, value: base64(change.value) });
    assert.equal(code, 0, `${change.kind} ${change.key}`);
  }
};

/** Returns watchers for all keys, a subrange with fragmentation, a single key, and deletes only. */
const newWatchers = (): CrashWatcher[] => [
  new CrashWatcher({ key: "k", end: "l", start: 1 }),
  new CrashWatcher({ key: "k2", end: "k5", start: 1, fragment: true }),
  new CrashWatcher({ key: "k7", start: 1, progressNotify: true }),
  new CrashWatcher({ key: "\0", end: "\0", start: 1, noPut: true }),
];

/** Resolves when all earlier compactions have finished, because the server responds to this request only after them. */
const waitForCompactions = async (port: number): Promise<void> => {
  assert.deepEqual(await call(port, "KV", "Compact", { revision: -1, physical: true }), { code: 11 });
};

test(`survives ${kills} SIGKILLs during compaction`, async (t) => {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  const dir = await temporaryDir();
  const start = async (name: string): Promise<Member> => {
    const flags = ["--compaction-batch-limit=10", "--compaction-sleep-interval=15ms", ...longTimeoutFlags];
    return Member.start(await optionsWithFixedIds(ourCommand(), join(dir.path, name), flags));
  };
  const reference = await start("calm");
  let killed = await start("killed");
  const history = new History();
  const watchers = newWatchers();
  for (const watcher of watchers) watcher.open(killed.port);
  const writeBoth = async (count: number): Promise<void> => {
    const changes = drawChanges(prng, count);
    await Promise.all([reference, killed].map(({ port }) => write(port, changes)));
    for (const change of changes) history.apply([change]);
  };
  const settle = (): Promise<unknown> => Promise.all(watchers.map((watcher) => watcher.settle(history.revision)));
  let resumed = 0;
  let seen = 0;
  try {
    for (let round = 0; round < kills; round++) {
      await writeBoth(120);
      // Let the watchers catch up first. Once a revision is compacted, they would get a compaction error instead of its
      // events.
      await settle();
      const revision = history.revision - prng.below(30);
      await Promise.all([reference, killed].map(({ port }) => call(port, "KV", "Compact", { revision })));
      await writeBoth(20);
      // A fixed delay is intended here: it picks a random moment during the compaction.
      await delay(prng.below(150));
      await killed.kill();
      for (const watcher of watchers) watcher.close();
      killed = await Member.start(killed.options);
      for (const watcher of watchers) watcher.open(killed.port);
      await writeBoth(5);
      await Promise.all([reference, killed].map(({ port }) => waitForCompactions(port)));
      await settle();
      for (const watcher of watchers) seen += watcher.check(history);
      if (killed.log.some((line) => line.includes("resume scheduled compaction"))) resumed++;
      const [expected, found] = await Promise.all(
        [reference, killed].map(async ({ port }) => ({
          hash: (await call(port, "Maintenance", "Hash", {}))["hash"],
          hashKv: (await call(port, "Maintenance", "HashKV", { revision: revision + 1 }))["hash"],
          kvs: (await call(port, "KV", "Range", { key: base64("k"), range_end: base64("l"), revision }))["kvs"],
        })),
      );
      assert.deepEqual(found, expected, `SEED=${seed}, round ${round}, compacted at ${revision}`);
    }
    t.diagnostic(`${resumed} of ${kills} compactions were resumed, watches saw ${seen} events`);
    assert.ok(seen > 0);
  } finally {
    for (const watcher of watchers) watcher.close();
    await reference.kill();
    await killed.kill();
    await dir.remove();
  }
});
