/** Compares our validation of a Txn before it is proposed with a real etcd's, on random txns over a few keys. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { join } from "node:path";
import { KvValidator } from "../../src/api/grpc/index.js";
import { encodeTxnRequest, type RequestOpInit, type TxnRequestInit } from "../../src/proto/index.js";
import {
  chooseSeed,
  etcdBinaries,
  freePorts,
  GrpcClient,
  Member,
  Prng,
  temporaryDir,
  type TemporaryDir,
} from "../support/index.js";
import { plainSpaces } from "./oracle.js";

const cache = await etcdBinaries();
const needsEtcd = { skip: cache.kind === "ready" ? false : cache.reason };
const rounds = 2000;
/** Kept small, so that txns often reach the limit. */
const txnOpsMax = 8;

let dir: TemporaryDir;
let etcd: Member;
let client: GrpcClient;

before(async () => {
  if (cache.kind !== "ready") return;
  dir = await temporaryDir();
  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const flags = [`--max-txn-ops=${txnOpsMax}`];
  etcd = await Member.start({
    command: [cache.binaries.etcd],
    dataDir: join(dir.path, "d"),
    clientPort,
    peerPort,
    flags,
  });
  client = new GrpcClient(clientPort);
});

after(async () => {
  if (cache.kind !== "ready") return;
  client.close();
  await etcd.stop();
  await dir.remove();
});

function randomKey(prng: Prng): Uint8Array {
  return Buffer.from(prng.oneIn(40) ? "" : prng.pick(["a", "b", "c", "d", "e", "ab", "b\0"]));
}

function randomOp(prng: Prng, depth: number): RequestOpInit {
  const key = randomKey(prng);
  switch (prng.below(depth > 0 ? 9 : 7)) {
    case 0:
    case 1:
    case 2:
      return { request: { case: "requestPut", value: { key } } };
    case 3:
    case 4:
      return {
        request: {
          case: "requestDeleteRange",
          value: { key, rangeEnd: prng.pick([randomKey(prng), Buffer.from([0])]) },
        },
      };
    case 5:
      return {
        request: { case: "requestRange", value: { key, sortOrder: prng.oneIn(20) ? 7 : 0, serializable: true } },
      };
    case 6:
      if (prng.oneIn(8)) return {};
      // ignore_lease without a lease is not generated. "Delete from e on, then put e with ignore_lease" passes etcd's
      // checks (see txn-conflicts.ts on a range end of "\0"), and then the real etcd panics, because the key is gone by
      // the time of the put.
      if (prng.oneIn(5)) return { request: { case: "requestPut", value: { key, lease: 5n, ignoreLease: true } } };
      return { request: { case: "requestPut", value: { key, lease: prng.oneIn(9) ? 5n : 0n } } };
    default:
      return { request: { case: "requestTxn", value: randomTxn(prng, depth - 1) } };
  }
}

function randomTxn(prng: Prng, depth: number): TxnRequestInit {
  const ops = (): RequestOpInit[] => Array.from({ length: prng.below(4) }, () => randomOp(prng, depth));
  const compare = Array.from({ length: prng.below(3) }, () => ({ key: randomKey(prng) }));
  return { compare, success: ops(), failure: ops() };
}

/** Errors that can only be detected when a txn is applied. */
const applyTimeErrors = /^etcdserver: (requested lease not found|key not found)$/;

test("random txns get the same validation error as in etcd, or none", needsEtcd, async (t) => {
  const seed = chooseSeed();
  t.diagnostic(`SEED=${seed}`);
  const prng = new Prng(seed);
  const validator = new KvValidator({ txnOpsMax });
  const seen = new Map<string, number>();
  for (let round = 0; round < rounds; round++) {
    const message = encodeTxnRequest(randomTxn(prng, 3));
    const reply = await client.unary("/etcdserverpb.KV/Txn", message);
    const ours = validator.checkTxn(message, 0, message.length)?.message ?? "";
    const context = `SEED=${seed} round ${round}: ${Buffer.from(message).toString("hex")}`;
    const theirs = plainSpaces(reply.message);
    if (ours !== theirs)
      assert.ok(ours === "" && applyTimeErrors.test(theirs), `${context}: ours "${ours}", etcd's "${theirs}"`);
    seen.set(theirs, (seen.get(theirs) ?? 0) + 1);
  }
  t.diagnostic(JSON.stringify(Object.fromEntries(seen)));
  for (const text of [
    "",
    "duplicate key given in txn request",
    "too many operations in txn request",
    "key is not provided",
  ]) {
    assert.ok((seen.get(text && `etcdserver: ${text}`) ?? 0) > 10, `"${text}" occurs often enough`);
  }
});
