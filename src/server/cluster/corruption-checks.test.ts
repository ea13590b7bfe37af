/** Tests how the corruption checks react to each kind of difference between members, with fake peers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger, type LogFields, type Logger } from "../../platform/base/index.js";
import {
  ErrClusterIdMismatch,
  ErrCompacted,
  ErrFutureRevision,
  ErrTimeout,
  EtcdError,
} from "../../proto/errors/index.js";
import type { Member } from "../../state/membership/index.js";
import { decodeAlarmRequest } from "../../proto/index.js";
import type { PeerHash } from "../../peer/index.js";
import type { KeyValueHash } from "../../storage/mvcc/index.js";
import { FakePeers } from "./fake-peers.test-support.js";
import { ClusterView } from "./cluster-view.js";
import { CorruptionChecks } from "./corruption-checks.js";

type HashResponse = PeerHash | EtcdError | null;

const own = (fields: Partial<PeerHash> = {}): PeerHash => {
  return { hash: 1, revision: 10, compactRevision: 5, currentRevision: 10, ...fields };
};
const peer = (fields: Partial<PeerHash> = {}): PeerHash => {
  return { hash: 1, compactRevision: 5, revision: 10, currentRevision: 10, ...fields };
};

/** Member 1, plus one peer for each function in `others`. The function gives that peer's response for a revision. */
class Harness {
  /** This member's hashes, one per call to `hashNow`. The last one repeats. */
  own: PeerHash[] = [own()];
  kept: KeyValueHash[] = [];
  isLeader = true;
  barrierError: EtcdError | null = null;
  readonly raised: bigint[] = [];
  readonly lines: string[] = [];
  readonly output: (readonly [level: string, message: string, fields: LogFields | undefined])[] = [];
  readonly storeSizes: (number | undefined)[] = [];
  readonly requests: string[] = [];
  readonly subject: CorruptionChecks;

  constructor(
    others: readonly ((revision: number) => HashResponse)[],
    options: { periodicMs?: number; withoutUrls?: number } = {},
  ) {
    const members = [null, ...others].map((_, i): Member => {
      const peerURLs = i + 1 === options.withoutUrls ? [] : [`http://m${i + 1}`];
      return { id: BigInt(i + 1), name: "m", peerURLs, clientURLs: [], isLearner: false };
    });
    const downgrade = { enabled: false, targetVersion: "" };
    const note = (level: string) => (line: string, fields?: LogFields) => {
      this.lines.push(line);
      this.output.push([level, line, fields]);
    };
    const logger: Logger = { ...silentLogger, info: note("info"), warn: note("warn"), error: note("error") };
    this.subject = new CorruptionChecks({
      localId: 1n,
      view: new ClusterView(1n, { members, removedMembers: [], clusterVersion: "3.7.0", downgrade }),
      network: new FakePeers(({ peer, request, respond }) => {
        assert.ok(request.topic === "hashKv");
        this.requests.push(`${peer.id}@${request.revision}`);
        this.storeSizes.push(request.storeBytes);
        const response = others[Number(peer.id) - 2]!(request.revision);
        queueMicrotask(() =>
          respond(response === null ? null : response instanceof EtcdError ? { error: response } : { value: response }),
        );
      }),
      barriers: { linearizable: (done) => queueMicrotask(() => done(this.barrierError)) },
      hashes: {
        hashNow: () => Promise.resolve(this.own.length > 1 ? this.own.shift()! : this.own[0]!),
        hashAt: () => assert.fail("hashAt only serves requests from peers"),
        keptHashes: () => Promise.resolve(this.kept),
      },
      progress: { dbSizeInUse: 30e9 },
      periodicMs: options.periodicMs ?? 0,
      compactionsMs: 60_000,
      timeoutMs: 7000,
      raft: Object.defineProperty({ isLeader: true }, "isLeader", { get: () => this.isLeader }),
      requests: {
        proposeInternal: (_field, message) => void this.raised.push(decodeAlarmRequest(message).memberID),
      },
      logger,
    });
  }
}

const responding = (response: HashResponse) => (): HashResponse => response;
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("only the periodic check gives peers the time to read a large store, so that no peer delays a start", async () => {
  const harness = new Harness([responding(peer())]);
  await harness.subject.initial();
  await harness.subject.periodic();
  assert.deepEqual(harness.storeSizes, [0, 30e9]);
});

test("initial: only a different hash at the same compact revision aborts the start", async () => {
  const passes = async (response: HashResponse): Promise<string[]> => {
    const harness = new Harness([responding(response), responding(null)]);
    await harness.subject.initial();
    assert.deepEqual(harness.requests, ["2@10", "3@10"]);
    return harness.lines.slice(1, -1).filter((line) => line !== "failed hash kv request");
  };
  assert.deepEqual(await passes(peer()), []);
  assert.deepEqual(await passes(peer({ hash: 2, compactRevision: 4 })), [
    "found different compact revision values from remote peer",
  ]);
  assert.deepEqual(await passes(null), []);
  assert.deepEqual(await passes(new ErrTimeout()), []);
  assert.deepEqual(await passes(new ErrFutureRevision()), ["cannot fetch hash from slow remote peer"]);
  assert.deepEqual(await passes(new ErrCompacted()), ["cannot fetch hash from remote peer; local member is behind"]);
  assert.deepEqual(await passes(new ErrClusterIdMismatch()), ["cluster ID mismatch"]);
  const harness = new Harness([responding(peer()), responding(peer({ hash: 2 }))]);
  await assert.rejects(harness.subject.initial(), new Error("1 found data inconsistency with peers"));
  assert.deepEqual(harness.lines, [
    "starting initial corruption check",
    "found different hash values from remote peer",
  ]);
});

test("initial: a single member passes and logs the result", async () => {
  const harness = new Harness([]);
  await harness.subject.initial();
  assert.deepEqual(harness.lines, [
    "starting initial corruption check",
    "initial corruption checking passed; no corruption",
  ]);
});

test("periodic: raises one alarm, for this member if it differs, else for the first inconsistent peer", async () => {
  const raised = async (owns: PeerHash[], ...responses: HashResponse[]): Promise<bigint[]> => {
    const harness = new Harness(responses.map(responding));
    harness.own = owns;
    assert.equal(await harness.subject.periodic(), null);
    assert.equal(harness.lines.at(-1), "finished peer corruption check");
    return harness.raised;
  };
  assert.deepEqual(await raised([own()], peer(), null, new ErrCompacted()), []);
  assert.deepEqual(
    await raised([own(), own({ hash: 2 })], peer({ hash: 3 })),
    [1n],
    "the member's own two hashes differ",
  );
  assert.deepEqual(await raised([own(), own({ hash: 2, revision: 11, currentRevision: 11 })], peer()), []);
  assert.deepEqual(await raised([own(), own({ hash: 2, compactRevision: 6 })], peer()), []);
  assert.deepEqual(await raised([own()], peer(), peer({ currentRevision: 11 }), peer({ hash: 4 })), [3n]);
  const later = own({ revision: 11, currentRevision: 11 });
  assert.deepEqual(
    await raised([own(), later], peer({ currentRevision: 11 })),
    [],
    "the leader has reached that revision since",
  );
  assert.deepEqual(await raised([own()], peer({ compactRevision: 6, hash: 2 })), [2n]);
  assert.deepEqual(await raised([own(), own({ compactRevision: 6 })], peer({ compactRevision: 6, hash: 2 })), []);
  assert.deepEqual(await raised([own()], peer({ compactRevision: 4, hash: 2 })), [], "still compacting");
  assert.deepEqual(await raised([own()], peer({ hash: 2 })), [2n]);
});

test("periodic: raises no alarm if the linearizable read times out", async () => {
  const harness = new Harness([responding(peer({ hash: 2 }))]);
  harness.barrierError = new ErrTimeout();
  assert.equal((await harness.subject.periodic())?.message, "etcdserver: request timed out");
  assert.deepEqual(harness.raised, []);
});

const kept = (...revisions: number[]): KeyValueHash[] =>
  revisions.map((revision) => ({ hash: revision, compactRevision: revision - 2, revision }));
/** A peer whose hashes match the leader's. */
const matching = (revision: number): HashResponse => peer({ hash: revision, compactRevision: revision - 2 });
const differing =
  (hash: number) =>
  (revision: number): HashResponse =>
    peer({ hash, compactRevision: revision - 2 });

test("compactions: checks the newest compaction that all members have, only once", async () => {
  const harness = new Harness([matching, (revision) => (revision > 6 ? null : matching(revision))]);
  harness.kept = kept(4, 6, 8);
  await harness.subject.compactions();
  assert.deepEqual(harness.requests, ["2@8", "3@8", "2@6", "3@6"]);
  assert.deepEqual(harness.raised, []);
  await harness.subject.compactions();
  assert.deepEqual(harness.requests.slice(4), ["2@8", "3@8"], "compactions up to revision 6 are already checked");
  const behind = new Harness([(revision) => peer({ hash: 99, compactRevision: revision - 4 })]);
  behind.kept = kept(8);
  await behind.subject.compactions();
  assert.deepEqual(behind.raised, [], "the peer's previous compaction differs");
});

test("compactions: members outside a quorum of equal hashes are corrupt; without a quorum the alarm is for member 0", async () => {
  const raised = async (...responses: ((revision: number) => HashResponse)[]): Promise<bigint[]> => {
    const harness = new Harness(responses);
    harness.kept = kept(8);
    await harness.subject.compactions();
    return harness.raised;
  };
  assert.deepEqual(await raised(matching, differing(9)), [3n]);
  assert.deepEqual(await raised(differing(9), differing(9)), [1n], "the leader itself");
  assert.deepEqual(await raised(differing(9)), [0n]);
  assert.deepEqual(await raised(differing(9), differing(10)), [0n]);
  assert.deepEqual(await raised(differing(9), responding(null)), [0n], "two of three do not agree");
  assert.deepEqual(await raised(matching, matching, differing(9), differing(10)), [4n, 5n]);
});

test("compactions: a single member raises no alarm", async () => {
  const harness = new Harness([]);
  harness.kept = kept(4, 6);
  await harness.subject.compactions();
  assert.deepEqual(harness.lines, ["starting compact hash check", "finished compaction hash check"]);
});

test("each check runs at its interval, only on the leader, and never concurrently with itself", async () => {
  const harness = new Harness([], { periodicMs: 1000 });
  assert.deepEqual(harness.lines.splice(0), ["enabled corruption checking"]);
  const checks = async (nowMs: number): Promise<number> => {
    harness.subject.tick(nowMs);
    await settled();
    return harness.lines.splice(0).filter((line) => line === "finished peer corruption check").length;
  };
  assert.equal(await checks(0), 0);
  assert.equal(await checks(999), 0);
  assert.equal(await checks(1000), 1);
  assert.equal(await checks(1999), 0);
  harness.isLeader = false;
  assert.equal(await checks(2000), 0);
  harness.isLeader = true;
  assert.equal(await checks(2500), 0, "the run that was due while another member was leader is skipped");
  harness.subject.tick(3000);
  harness.subject.tick(4000);
  await settled();
  assert.equal(harness.lines.splice(0).length, 1);
  harness.barrierError = new ErrTimeout();
  harness.subject.tick(60_000);
  await settled();
  const found = ["failed to check hash KV", "starting compact hash check", "finished compaction hash check"];
  assert.deepEqual(harness.lines.toSorted(), found.toSorted());
  assert.ok(!new Harness([]).lines.includes("enabled corruption checking"));
});

const local = { "local-member-id": "1" };
const failedRequest = (id: number, revision: number, error: string): unknown => [
  "warn",
  "failed hash kv request",
  { ...local, "requested-revision": revision, "remote-peer-endpoint": `http://m${id}`, error },
];

test("initial: logs etcd's fields", async () => {
  const harness = new Harness([responding(peer({ hash: 2, currentRevision: 12 })), responding(new ErrCompacted())]);
  await assert.rejects(harness.subject.initial());
  const about = (id: number): LogFields => ({
    ...local,
    "local-member-revision": 10,
    "local-member-compact-revision": 5,
    "local-member-hash": 1,
    "remote-peer-id": `${id}`,
    "remote-peer-endpoints": [`http://m${id}`],
  });
  const remote = { "remote-peer-revision": 12, "remote-peer-compact-revision": 5, "remote-peer-hash": 2 };
  const error = new ErrCompacted().message;
  assert.deepEqual(harness.output, [
    ["info", "starting initial corruption check", { ...local, timeout: "7s" }],
    failedRequest(3, 10, error),
    ["warn", "found different hash values from remote peer", { ...about(2), ...remote }],
    ["warn", "cannot fetch hash from remote peer; local member is behind", { ...about(3), error }],
  ]);
});

test("periodic: logs every finding", async () => {
  const responses = [peer({ currentRevision: 11, compactRevision: 6 }), peer({ hash: 3 }), null, peer()];
  const harness = new Harness(responses.map(responding));
  harness.own = [own(), own({ hash: 2 })];
  await harness.subject.periodic();
  const first = { "revision-1": 10, "compact-revision-1": 5, "hash-1": 1 };
  const compacted = (id: string, revision: number): LogFields => {
    return { "leader-compact-revision": 5, "follower-compact-revision": revision, "follower-peer-id": id };
  };
  assert.deepEqual(harness.output, [
    failedRequest(4, 10, "no response"),
    ["warn", "found hash mismatch", { ...first, "revision-2": 10, "compact-revision-2": 5, "hash-2": 2 }],
    [
      "warn",
      "revision from follower must be less than or equal to leader's",
      { "leader-revision": 10, "follower-revision": 11, "follower-peer-id": "2" },
    ],
    ["warn", "compact revision from follower must be less than or equal to leader's", compacted("2", 6)],
    [
      "warn",
      "same compact revision then hashes must match",
      { ...compacted("3", 5), "leader-hash": 1, "follower-hash": 3 },
    ],
    ["info", "finished peer corruption check", { "number-of-peers-checked": 3 }],
  ]);
});

test("compactions: logs the peers that give no hash, and the compaction that is confirmed", async () => {
  const harness = new Harness([
    (revision) => (revision === 8 ? peer({ compactRevision: 4 }) : matching(revision)),
    (revision) => (revision === 8 ? null : matching(revision)),
  ]);
  harness.kept = kept(4, 6, 8);
  await harness.subject.compactions();
  assert.deepEqual(harness.output, [
    ["info", "starting compact hash check", { ...local, timeout: "7s" }],
    failedRequest(3, 8, "no response"),
    [
      "info",
      "successfully checked hash on whole cluster",
      { "number-of-peers-checked": 2, revision: 6, compactRevision: 4 },
    ],
    ["info", "finished compaction hash check", { "number-of-hashes-checked": 2 }],
  ]);
});

test("compactions: logs each hash that no quorum holds", async () => {
  const errors = async (...responses: ((revision: number) => HashResponse)[]): Promise<unknown[]> => {
    const harness = new Harness(responses);
    harness.kept = kept(8);
    await harness.subject.compactions();
    return harness.output.slice(1, -1);
  };
  const leader = { "leader-id": "1", "leader-revision": 8, "leader-compact-revision": 6, "leader-hash": 8 };
  const mismatch = (hash: number, ids: string, hasQuorum: boolean): unknown => [
    "error",
    "Detected compaction hash mismatch",
    { ...leader, "peer-hash": hash, "peer-ids": ids, "quorum-exist": hasQuorum },
  ];
  assert.deepEqual(await errors(matching, differing(9), matching, differing(9)), [mismatch(9, "3,5", true)]);
  assert.deepEqual(await errors(differing(9)), [
    [
      "error",
      "Detected compaction hash mismatch but cannot identify the corrupted members, so intentionally set the memberID as 0",
      leader,
    ],
    mismatch(8, "1", false),
    mismatch(9, "2", false),
  ]);
});

test("compactions: a mismatch ends the run, and is reported again by the next", async () => {
  const harness = new Harness([matching, differing(9)]);
  harness.kept = kept(6, 8);
  await harness.subject.compactions();
  await harness.subject.compactions();
  assert.deepEqual(harness.requests, ["2@8", "3@8", "2@8", "3@8"]);
  assert.deepEqual(harness.raised, [3n, 3n]);
});

test("a member without peer URLs is neither asked nor counted", async () => {
  const harness = new Harness([matching, differing(9)], { withoutUrls: 3 });
  harness.kept = kept(8);
  await harness.subject.compactions();
  assert.deepEqual(harness.requests, ["2@8"]);
  assert.ok(harness.lines.includes("successfully checked hash on whole cluster"));
});
