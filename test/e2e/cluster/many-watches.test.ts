/**
 * Tests thousands of watches, spread over all members, while the leader is killed. Each must receive every change of
 * its key exactly once, in order.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  base64,
  Cluster,
  decodeMessage,
  encodeMessage,
  GrpcStream,
  ourCommand,
  until,
  type ClusterMember,
  type JsonObject,
} from "../../support/index.js";

const streams = 30;
const watchesPerStream = 100;
const keyOf = (stream: number, watch: number): string => `watched/${stream}/${watch}`;
const keysPerTxn = 100;

/** A client with many watches on one stream. It resumes them on another member when the stream ends. */
class Watcher {
  /** The revisions received so far, by key. */
  readonly received = new Map<string, number[]>();
  #isStopped = false;

  constructor(stream: number) {
    for (let i = 0; i < watchesPerStream; i++) this.received.set(keyOf(stream, i), []);
  }

  async follow(nextPort: () => number): Promise<void> {
    while (!this.#isStopped) {
      const stream = new GrpcStream(nextPort(), "/etcdserverpb.Watch/Watch");
      for (const [key, revisions] of this.received) {
        const create_request = { key: base64(key), start_revision: String((revisions.at(-1) ?? 0) + 1) };
        stream.send(encodeMessage("etcdserverpb.WatchRequest", { create_request }));
      }
      while (stream.isOpen && !this.#isStopped) {
        await stream.changed(200);
        for (const bytes of stream.drainMessages())
          this.#handleResponse(decodeMessage("etcdserverpb.WatchResponse", bytes).plain);
      }
      stream.close();
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  #handleResponse({ canceled, events = [] }: JsonObject): void {
    assert.equal(canceled, undefined);
    for (const { kv } of events as { kv: JsonObject }[]) {
      const key = Buffer.from(String(kv["key"]), "base64").toString();
      this.received.get(key)!.push(Number(kv["mod_revision"]));
    }
  }
}

/** Changes every key once. A txn that fails is retried, and may then be applied twice. */
async function changeAll(member: () => ClusterMember): Promise<void> {
  const keys = Array.from({ length: streams * watchesPerStream }, (_, i) =>
    keyOf(Math.floor(i / watchesPerStream), i % watchesPerStream),
  );
  for (let at = 0; at < keys.length; at += keysPerTxn) {
    const success = keys.slice(at, at + keysPerTxn).map((key) => ({ request_put: { key: base64(key) } }));
    const isDone = (): Promise<boolean> =>
      member()
        .call("KV/Txn", { success })
        .then(
          () => true,
          () => false,
        );
    await until(isDone, "the keys are changed");
  }
}

test(`${streams * watchesPerStream} watches survive the loss of the leader`, async (t) => {
  const cluster = await Cluster.start([ourCommand(), ourCommand(), ourCommand()]);
  t.after(() => cluster.stop());
  const running = (): ClusterMember[] => cluster.members.filter(({ member }) => member !== null);
  const watchers = Array.from({ length: streams }, (_, i) => new Watcher(i));
  let next = 0;
  const nextPort = (): number => running()[next++ % running().length]!.clientPort;
  const following = Promise.all(watchers.map((watcher) => watcher.follow(nextPort)));
  await changeAll(() => running()[0]!);
  const leader = await cluster.leader();
  const changing = changeAll(() => running()[0]!);
  const leaderProcess = leader.member!;
  leader.member = null;
  await leaderProcess.kill();
  await changing;
  await changeAll(() => running()[0]!);

  const client = running()[0]!;
  const { kvs } = await client.callWithRetry("KV/Range", { key: base64("watched/"), range_end: base64("watched0") });
  const newest = new Map(
    (kvs as JsonObject[]).map((kv) => [Buffer.from(String(kv["key"]), "base64").toString(), kv] as const),
  );
  const received = new Map(watchers.flatMap((watcher) => [...watcher.received]));
  assert.equal(newest.size, received.size);
  for (const [key, kv] of newest) {
    const revisions = received.get(key)!;
    await until(
      () => revisions.at(-1) === Number(kv["mod_revision"]),
      `${key} is reported at revision ${String(kv["mod_revision"])}`,
    );
    assert.equal(revisions.length, Number(kv["version"]), `${key}: one event per change`);
    assert.deepEqual(
      revisions,
      revisions.toSorted((a, b) => a - b),
    );
  }
  for (const watcher of watchers) watcher.stop();
  await following;
});
