/**
 * Tests that a delayed ReadIndex retry cannot make an etcd 3.6 leader serve a read without a quorum. The leader's only
 * peer is a script, which delays the retry and one heartbeat response until it has stopped confirming the leader.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { HttpNetwork } from "../../../src/peer/index.js";
import { message } from "../../../src/peer/messages.test-support.js";
import { silentLogger } from "../../../src/platform/base/index.js";
import { Registry } from "../../../src/platform/metrics/index.js";
import { lastIndexOf, type HeartbeatResponse, type Message } from "../../../src/raft/index.js";
import { ReadIndexQueue } from "../../../src/server/index.js";
import { parseMembers } from "../../../src/state/membership/index.js";
import { etcdBinaries, freePorts, Member, previousEtcdVersion, temporaryDir, until } from "../../support/index.js";

/** Follows the leader, but holds back its responses to the heartbeats that confirm reads. */
class ScriptedFollower {
  readonly network = new HttpNetwork({
    peerUrls: [],
    timeoutMs: 60_000,
    workTimeoutMs: 60_000,
    silenceMs: 60_000,
    idleTimeoutMs: 5000,
    logger: silentLogger,
    registry: new Registry(),
  });
  readonly held: HeartbeatResponse[] = [];
  /** Contexts of the reads that the leader has confirmed. */
  readonly confirmed: string[] = [];
  #route = { from: 0n, to: 0n };

  async join(leaderUrl: string): Promise<void> {
    const response = await fetch(`${leaderUrl}/members`);
    const members = parseMembers(Buffer.from(await response.arrayBuffer()));
    const leader = members.find(({ peerURLs }) => peerURLs.includes(leaderUrl))!;
    this.#route = { from: members.find((each) => each !== leader)!.id, to: leader.id };
    this.network.attach({
      memberId: this.#route.from,
      clusterId: BigInt(`0x${response.headers.get("x-etcd-cluster-id")}`),
      receive: (messages) => messages.forEach((each) => this.#receive(each)),
      receiveSnapshot: () => assert.fail("unexpected snapshot"),
      openStore: () => assert.fail("unexpected download"),
      unreachable: () => {},
      peerDisconnected: () => {},
      peerExited: () => {},
      isRemoved: () => false,
      removed: () => {},
      handleRequest: (_request, done) => done(null),
    });
    this.network.setMembers([leader]);
  }

  send(sent: Message): void {
    this.network.send(sent);
    this.network.flush();
  }

  #receive(received: Message): void {
    if (!("term" in received)) return;
    const reply = { ...this.#route, term: received.term };
    if (received.kind === "voteRequest")
      this.send(message("voteResponse", { ...reply, isPreVote: received.isPreVote }));
    if (received.kind === "append") this.send(message("acknowledgment", { ...reply, index: lastIndexOf(received) }));
    if (received.kind === "readResponse") this.confirmed.push(received.context.join());
    if (received.kind !== "heartbeat") return;
    const response = message("heartbeatResponse", reply);
    this.send(response);
    if (received.context !== null) this.held.push({ ...response, context: Uint8Array.from(received.context) });
  }

  /** Requests a read, and returns the heartbeat response that would confirm it. */
  async read(data: Uint8Array): Promise<Message> {
    this.held.length = 0;
    this.send(message("readRequest", { ...this.#route, context: data }));
    const find = (): Message | undefined => this.held.find(({ context }) => context!.join() === data.join());
    await until(() => find() !== undefined, "the leader sends a heartbeat for the read");
    return find()!;
  }
}

async function startLeader(t: TestContext, etcd: string): Promise<ScriptedFollower> {
  const dir = await temporaryDir();
  const [clientPort = 0, peerPort = 0, port = 0] = await freePorts(3);
  const flags = [
    `--initial-cluster=default=http://127.0.0.1:${peerPort},script=http://127.0.0.1:${port}`,
    "--election-timeout=5000",
  ];
  const leader = Member.launch({ command: [etcd], dataDir: dir.path, clientPort, peerPort, flags });
  const follower = new ScriptedFollower();
  t.after(async () => {
    await Promise.all([leader.kill(), follower.network.close()]);
    await dir.remove();
  });
  await leader.waitForLog("serving peer traffic");
  await until(() => leader.log.filter((line) => line.includes('"added member"')).length === 2, "etcd has both members");
  await follower.network.listen({ host: "127.0.0.1", port });
  await follower.join(`http://127.0.0.1:${peerPort}`);
  await leader.ready();
  return follower;
}

/** Returns whether the leader confirms another read by a heartbeat response that is older than that read. */
async function confirmsWithoutQuorum(
  follower: ScriptedFollower,
  first: Uint8Array,
  retry: Uint8Array,
): Promise<boolean> {
  const [victim, barrier] = [Uint8Array.of(...first, 1), Uint8Array.of(...first, 2)];
  const response = await follower.read(first);
  follower.send(response);
  await follower.read(victim);
  await follower.read(retry);
  follower.send(response);
  await follower.read(barrier);
  return follower.confirmed.includes(victim.join());
}

test("a delayed ReadIndex retry does not make an etcd 3.6 leader confirm other reads", async (t) => {
  const cache = await etcdBinaries(previousEtcdVersion);
  if (cache.kind !== "ready") return t.skip(cache.reason);
  const follower = await startLeader(t, cache.binaries.etcd);
  const contexts: Uint8Array[] = [];
  const queue = new ReadIndexQueue({
    node: { read: (context) => void contexts.push(context) },
    calls: { send: () => {} },
    replies: { error: () => {} },
    timer: { start: () => {}, stop: () => {} },
    timeoutMs: 7000,
    firstContext: 0,
  });
  queue.confirm(() => {});
  queue.flush(0);
  queue.tick(500);
  assert.equal(await confirmsWithoutQuorum(follower, contexts[0]!, contexts[1]!), false);
  const reused = Buffer.from("repeated");
  assert.equal(await confirmsWithoutQuorum(follower, reused, reused), true, "a reused context does");
});
