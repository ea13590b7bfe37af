/** Measures the longest wait of one client's linearizable gets during a single heavy request of another client. */
import { setTimeout as delay } from "node:timers/promises";
import { EtcdClient } from "../../../src/client/index.js";
import { kvRpc } from "../../../src/proto/index.js";
import { base64, encodeMessage, frame } from "../../../test/support/index.js";
import { interferenceMsMax, measureDuring } from "../interference.js";
import { percentileMs } from "../statistics.js";
import { rangeKey } from "../system-under-test.js";
import { openSession } from "./fair-lists-workload.js";
import { call, open } from "./shared-connection-workload.js";
import { ratioToEtcd, type Workload, type WorkloadContext } from "./workload.js";

const sizes = { listed: 500_000, leased: 200_000, watches: 100_000 };
const value = Buffer.alloc(200, "v");
const putsPerTxn = 100;
/** Time for which the gets continue, because the server may still be working when the client is done. */
const aftermathMs = 500;

async function fill({ server }: WorkloadContext, prefix: string, keys: number, lease: bigint): Promise<void> {
  const client = new EtcdClient({ endpoints: [server.address] });
  try {
    for (let first = 0; first < keys; first += putsPerTxn) {
      const success = Array.from({ length: putsPerTxn }, (_, i) => ({
        request: { case: "requestPut" as const, value: { key: Buffer.from(`${prefix}${first + i}`), value, lease } },
      }));
      await client.invoke(kvRpc.Txn, { success });
    }
  } finally {
    client.close();
  }
}

async function longestGetMs(context: WorkloadContext, request: () => unknown): Promise<number> {
  const gets = { call: "range", connections: 1, rate: 200, measureMs: interferenceMsMax } as const;
  const operation = async (): Promise<void> => {
    await request();
    await delay(aftermathMs);
  };
  const [{ latency }] = await measureDuring(context.file("disturbed"), operation, (whileFile) =>
    context.requests({ ...gets, whileFile }),
  );
  return percentileMs(latency!, 100);
}

/** Sends all create requests at once, and resolves when each has its response. */
function createWatches(stream: ReturnType<typeof open>, count: number): Promise<void> {
  const request = frame(encodeMessage("etcdserverpb.WatchRequest", { create_request: { key: base64("w") } }));
  stream.write(Buffer.alloc(count * request.length, request));
  return new Promise((resolve, reject) => {
    let rest = Buffer.alloc(0);
    stream.on("error", reject).on("end", () => reject(new Error("the watch stream has ended")));
    stream.on("data", (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk]);
      for (; rest.length >= 5 && rest.length >= 5 + rest.readUInt32BE(1); count--)
        rest = rest.subarray(5 + rest.readUInt32BE(1));
      if (count === 0) resolve();
    });
  });
}

export const bystanderWorkload: Workload = {
  name: "bystander",
  title: "longest get during another client's heavy request",
  resultRows: {
    idle: ["no request, ms", 1],
    readTxn: ["list of 500,000 keys in a read-only transaction, ms", 1],
    writeTxn: ["the same in a transaction that writes, ms", 1],
    opening: ["opening 100,000 watches, ms", 1],
    closing: ["closing them, ms", 1],
    revoke: ["revoking a lease with 200,000 keys, ms", 1],
  },
  run: async (context) => {
    const { server } = context;
    await server.put(rangeKey, value);
    await server.call("Lease/LeaseGrant", { ID: "1", TTL: "3600" });
    await fill(context, "a", context.scaled(sizes.listed), 0n);
    await fill(context, "l", context.scaled(sizes.leased), 1n);
    const list = { request_range: { key: base64("a"), range_end: base64("b") } };
    const put = { request_put: { key: base64("q") } };
    const session = await openSession(server.address);
    const during = (request: () => unknown): Promise<number> => longestGetMs(context, request);
    try {
      return {
        idle: await during(() => delay(1000)),
        readTxn: await during(() => call(session, "Txn", { success: [list] })),
        writeTxn: await during(() => call(session, "Txn", { success: [put, list] })),
        opening: await during(() => createWatches(open(session, "Watch/Watch"), context.scaled(sizes.watches))),
        closing: await during(() => session.destroy()),
        revoke: await during(() => server.call("Lease/LeaseRevoke", { ID: "1" })),
      };
    } finally {
      session.destroy();
    }
  },
  goals: (ours, etcd) => [
    { goal: "read-only transaction, relative to etcd (at most)", value: ratioToEtcd("readTxn", ours, etcd), max: 0.5 },
    { goal: "write transaction, relative to etcd (at most)", value: ratioToEtcd("writeTxn", ours, etcd), max: 0.5 },
    ...["opening", "closing"].map((name) => ({
      goal: `${name} watches, relative to 25 ms or twice etcd's (at most)`,
      value: ours[name]! / Math.max(25, 2 * etcd[name]!),
      max: 1,
    })),
    { goal: "revoke, relative to etcd (at most)", value: ratioToEtcd("revoke", ours, etcd), max: 0.35 },
  ],
};
