/** Tests that a member joins with one snapshot and in bounded memory, however much is written during the transfer. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, createServer, type Server } from "node:net";
import { test } from "node:test";
import { CompareResult, encodeTxnRequest } from "../../../src/proto/index.js";
import {
  base64,
  canMockLimits,
  type ClusterMember,
  GrpcClient,
  ourCommand,
  until,
  withMockLimits,
} from "../../support/index.js";
import { assertWithinLimit, limitBytes, limitedCluster } from "../limited-cluster.js";

const valueBytes = 1 << 20;
const writers = 4;

/** Forwards the traffic between members, but delays snapshots until `release` is called. */
class SnapshotGate {
  snapshots = 0;
  release = (): void => {};
  readonly #released = new Promise<void>((resolve) => (this.release = resolve));
  readonly #servers: Server[] = [];

  async listen(url: string, port: number): Promise<void> {
    const server = createServer((caller) => {
      const member = connect(port, "127.0.0.1");
      for (const socket of [caller, member])
        socket.on("error", () => {}).on("close", () => [caller, member].forEach((each) => each.destroy()));
      caller.on("data", (chunk: Buffer) => {
        if (!chunk.toString("latin1", 0, 32).startsWith("POST /raft/snapshot ")) return;
        this.snapshots++;
        member.cork();
        void this.#released.then(() => member.uncork());
      });
      caller.pipe(member).pipe(caller);
    });
    this.#servers.push(server);
    await once(server.listen(Number(new URL(url).port), "127.0.0.1"), "listening");
  }

  close(): void {
    for (const server of this.#servers) server.close();
  }
}

const skip = !canMockLimits() && "memory limits cannot be mocked";

test("a member joins with one snapshot, during which more is written than fits in memory", { skip }, async (t) => {
  const gate = new SnapshotGate();
  const { cluster, peakBytes } = await limitedCluster(t, 1, { network: gate });
  const leader = cluster.members[0]!;
  const client = new GrpcClient(leader.clientPort);
  cluster.onStop(() => client.close());
  const value = { key: Buffer.from("key"), value: randomBytes(valueBytes) };
  const success = [{ request: { case: "requestPut" as const, value } }];
  const put = encodeTxnRequest({ success });
  // Most transactions fail their comparison, so that they fill the WAL, but not the database.
  const failing = encodeTxnRequest({
    compare: [{ key: Buffer.from("absent"), result: CompareResult.GREATER }],
    success,
  });
  let count = 0;
  const writeWhile = async (condition: () => boolean): Promise<void> => {
    const write = async (): Promise<void> => {
      while (condition()) {
        const { status, message } = await client.unary("/etcdserverpb.KV/Txn", count++ % 32 === 0 ? put : failing);
        assert.equal(status, 0, message);
      }
    };
    await Promise.all(Array.from({ length: writers }, write));
  };
  await writeWhile(() => !leader.member!.log.some((line) => line.includes("saved snapshot to disk")));

  const command = withMockLimits({ memoryBytes: limitBytes }, ourCommand());
  const joining = cluster.addLearner(command);
  await until(() => gate.snapshots > 0, "the snapshot starts");
  // The runtime takes the other half.
  const countMin = count + limitBytes / 2 / valueBytes;
  await writeWhile(() => count < countMin);
  gate.release();
  await writeWhile(() => count < countMin + 16);
  const learner = await joining;

  // Every put has raised the key's version.
  const read = async (member: ClusterMember): Promise<string> =>
    JSON.stringify((await member.call("KV/Range", { key: base64("key"), serializable: true }))["kvs"]);
  const expected = await read(leader);
  await until(async () => (await read(learner)) === expected, "the learner has every put");
  assert.equal(gate.snapshots, 1);
  assertWithinLimit(t, peakBytes());
});
