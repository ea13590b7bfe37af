/**
 * Tests that Patroni keeps exactly one PostgreSQL primary through a switchover, while the old primary's Patroni uses a
 * sick member. A former primary that reads an outdated leader key finds its own name there, and promotes itself.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import {
  assertEventually,
  base64,
  ourCommand,
  until,
  type ClusterMember,
  type JsonObject,
  skipUnlessLong,
} from "../../support/index.js";
import { SickCluster, sicknesses, writeBurst, type Sickness } from "../cluster/sick-cluster.js";
import { volatileDiskSkip } from "../power-loss/volatile-disk.js";
import { installPatroni, leaderTtlMs, startPatroni, type PatroniNode } from "./patroni-node.js";

const programs = skipUnlessLong || (await installPatroni());
const skip = typeof programs === "string" ? programs : await volatileDiskSkip();

const fullDisk: Sickness = { title: "follower's disk is full", disk: { freeBytes: 0 }, burstMs: 5000 };

/** Each sickness, with the log line that shows that it has taken effect. */
const cases: readonly (readonly [Sickness, string])[] = [
  [fullDisk, "disk-full"],
  [sicknesses.stalledFollower, "storage is degraded"],
  [sicknesses.outlastingStall, "withdrew from service"],
  [sicknesses.cutOff, "relaying messages"],
  [{ ...fullDisk, title: "follower has a full disk and cannot reach the leader", cutFrom: "leader" }, "disk-full"],
];

/** Repeats `step` until the returned function is called. */
function repeat(pauseMs: number, step: () => Promise<unknown>): () => Promise<void> {
  const stop = new AbortController();
  const done = (async () => {
    for (; !stop.signal.aborted; await delay(pauseMs)) await step();
  })();
  return () => (stop.abort(), done);
}

/** After a compaction, a Patroni whose watch ends cannot resume it, and reads all keys again. */
async function compact(member: ClusterMember): Promise<void> {
  const { header } = await member.call("KV/Put", { key: base64("unrelated") });
  await member.call("KV/Compact", { revision: (header as JsonObject)["revision"]! });
}

for (const [{ burstMs, ...sickness }, symptom] of cases) {
  test(`one primary accepts writes through a switchover: ${sickness.title}`, { skip }, async (t) => {
    assert.ok(typeof programs !== "string");
    const machines = await SickCluster.start(ourCommand(), []);
    const cleanups = [() => machines.stop()];
    t.after(async () => {
      for (const cleanup of cleanups.toReversed()) await cleanup();
    });
    const { members } = machines.cluster;
    const [sick, healthy] = [members[0]!, members[1]!];
    const nodes: PatroniNode[] = [];
    const withLogs = (what: string) => (): string =>
      [what, ...nodes.flatMap(({ name, process }) => [`${name}:`, ...process.log.slice(-60)])].join("\n");
    const start = async (name: string, endpoints: readonly ClusterMember[], role: string): Promise<PatroniNode> => {
      const node = await startPatroni(programs, name, endpoints);
      nodes.push(node);
      cleanups.push(() => node.stop());
      await until(
        () => node.process.hasExited || delay(200).then(() => node.request(`/${role}`)),
        withLogs(`${name} is a ${role}`),
      );
      assert.ok(!node.process.hasExited, withLogs(`${name} has exited`)());
      return node;
    };
    const old = await start("old", members, "primary");
    const next = await start("next", members.toReversed(), "replica");
    const selected = old.process.log.findLast((line) => line.includes("Selected new etcd server"));
    assert.ok(selected?.endsWith(`:${sick.clientPort}`), selected);

    // The writes are sequential, so two primaries would alternate in this list.
    const primaries: string[] = [];
    cleanups.push(
      repeat(100, async () => {
        for (const node of nodes) if ((await node.write()) && primaries.at(-1) !== node.name) primaries.push(node.name);
      }),
    );
    const assertPrimaries = (expected: string): void =>
      assert.equal(primaries.join(), expected, withLogs(`the writes were accepted by ${primaries.join()}`)());
    await until(() => primaries.length > 0, "the first write");

    await machines.inject(sick, sickness);
    if (burstMs !== undefined) await writeBurst((request) => healthy.call("KV/Put", request), burstMs);
    cleanups.push(repeat(1000, () => compact(healthy).catch(() => {})));
    await sick.member!.waitForLog(symptom);
    assertPrimaries("old");

    const switchOver = async (): Promise<boolean> => {
      if (primaries.length === 1) await next.request("/switchover", { leader: old.name, candidate: next.name });
      return delay(1000, primaries.length > 1);
    };
    await assertEventually(switchOver, withLogs("the new primary accepts writes"));
    // Every lease and watch from before the switchover can expire in this time.
    await delay(2 * leaderTtlMs);
    assertPrimaries("old,next");
    assert.ok(await next.write(), withLogs("there is no primary while the member is sick")());

    await machines.repair(sick);
    const serves = (): Promise<boolean> =>
      sick.call("KV/Range", { key: base64("unrelated") }).then(
        () => true,
        () => false,
      );
    await assertEventually(serves, "the repaired member serves");
    await assertEventually(() => old.request("/replica"), withLogs("the old primary is a replica"));
    assert.ok(await next.write(), withLogs("there is no primary after the repair")());
    assert.ok(!(await old.write()), withLogs("there are two primaries after the repair")());
    assertPrimaries("old,next");
  });
}
