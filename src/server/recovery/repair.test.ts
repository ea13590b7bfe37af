/** Tests fetching a peer's snapshot and reconciling the WAL with it. */
import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test, type TestContext } from "node:test";
import { EntryBatch, silentLogger } from "../../platform/base/index.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { makeConfig } from "../../platform/config/index.js";
import { formatConfState, type Member } from "../../state/membership/index.js";
import { NoNetwork, type PeerNetwork } from "../../peer/index.js";
import { emptyConfState } from "../../proto/index.js";
import { encodeUint64 } from "../../storage/backend/index.js";
import { fileOf } from "../../storage/bolt/bolt-harness.test-support.js";
import type { Wal } from "../../storage/wal/index.js";
import { ReplayedLog } from "../bootstrap/bootstrap.js";
import { encodeClaim, type Claim } from "../divergence/claim.js";
import { reconcileWal, restoreFromPeer } from "./repair.js";
import { fileDownloads } from "./system-ports.js";

/** Returns a WAL with a snapshot mark at 10, entries 11 to 20 of term 3, and a vote in term 4. */
function log(): ReplayedLog {
  const replayed = new ReplayedLog();
  replayed.snapshotMark({ index: 10, term: 2, confState: emptyConfState });
  const types = new Uint8Array(10);
  const ends = Uint32Array.from({ length: 10 }, (_, i) => i + 1);
  replayed.entriesRecord(new EntryBatch({ term: 3, firstIndex: 11, types, ends, bytes: new Uint8Array(10) }));
  replayed.hardStateRecord({ term: 4, vote: 7n, commit: 12 });
  return replayed;
}
const initialCluster = (members: readonly Member[]): string =>
  members.map(({ name, peerURLs }) => `${name}=${peerURLs.join()}`).join();
const mark = (index: number, term: number) => ({ index, term, confState: emptyConfState });

test("keeps the vote and the entries after the snapshot, which may have been acknowledged", () => {
  for (const index of [10, 15, 20]) {
    const member = log();
    const resetTo = reconcileWal(member, mark(index, index === 10 ? 2 : 3));
    assert.equal(resetTo, null, `snapshot at ${index}`);
    assert.deepEqual([member.mark.index, member.lastIndex], [index, 20]);
    assert.deepEqual(member.hardState, { term: 4, vote: 7n, commit: Math.max(12, index) });
  }
});

test("resets a WAL that lacks the snapshot's last entry, and keeps the vote unless the term advances", () => {
  const lagging = log();
  assert.deepEqual(reconcileWal(lagging, mark(30, 4)), { term: 4, vote: 7n, commit: 30 });
  assert.deepEqual([lagging.mark.index, lagging.lastIndex], [30, 30]);
  const later = log();
  assert.deepEqual(reconcileWal(later, mark(30, 6)), { term: 6, vote: 0n, commit: 30 });
  // The local entry 15 has a different term, so it and all later entries were never committed.
  const diverged = log();
  assert.deepEqual(reconcileWal(diverged, mark(15, 4)), { term: 4, vote: 7n, commit: 15 });
  assert.equal(diverged.lastIndex, 15);
});

/** A peer's response to a version request: none, that of etcd, or a claim. */
type Peer = "silent" | "etcd" | Partial<Claim>;

const claimOf = (fields: Partial<Claim>): string =>
  encodeClaim({
    memberId: "2",
    clusterId: "9",
    runId: "run",
    directoryId: "b",
    identity: ["x"],
    formerIdentity: [],
    segments: [],
    startIndex: 0,
    lastIndex: 50,
    leaderId: "",
    rejected: [],
    isQuarantined: false,
    ...fields,
  });

function snapshotAt({ index, term, confState }: ReturnType<typeof mark>): Buffer {
  const meta = {
    confState: formatConfState(confState),
    consistent_index: encodeUint64(index),
    term: encodeUint64(term),
  };
  return fileOf([["meta", Object.entries(meta).map(([key, value]) => [Buffer.from(key), Buffer.from(value)])]]);
}

/** Repairs member 1 from the peers 2 and 3. `peerOf` also receives the number of downloads so far. */
async function repair(
  t: TestContext,
  peerOf: (id: bigint, downloads: number) => Peer,
  { snapshot = mark(30, 4), checksHistory = true } = {},
): Promise<{ outcome: string; fetchedFrom: bigint[]; files: string[] }> {
  const snapDir = temporaryDirOf(t);
  const members = [1n, 2n, 3n].map((id): Member => {
    const [peerURLs, clientURLs] = [[`http://127.0.0.1:${id}`], ["http://127.0.0.1:9"]];
    return { id, name: `m${id}`, peerURLs, clientURLs, isLearner: false };
  });
  const fetchedFrom: bigint[] = [];
  const sendRequest: PeerNetwork["sendRequest"] = ({ id }, { topic }, done) => {
    const respond = (value: object): void => done({ value } as Parameters<typeof done>[0]);
    if (topic === "members") return respond({ clusterId: 9n, members });
    const peer = peerOf(id, fetchedFrom.length);
    if (peer === "silent") done(null);
    else respond(peer === "etcd" ? {} : { claim: claimOf(peer) });
  };
  const fetchStore: PeerNetwork["fetchStore"] = ({ id }) => {
    fetchedFrom.push(id);
    return Promise.resolve(Readable.from([snapshotAt(snapshot)]));
  };
  const options = {
    config: makeConfig(new Map([["name", "m1"] as const, ["initial-cluster", initialCluster(members)] as const])),
    network: Object.assign(new NoNetwork(silentLogger), { sendRequest, fetchStore }),
    jobs: { checkSnapshot: () => Promise.resolve(0) },
    logger: silentLogger,
    identity: { memberId: 1n, clusterId: 9n },
    snapDir,
    history: checksHistory ? { identity: ["x"], formerIdentity: [], segments: [] } : undefined,
  };
  writeFileSync(join(snapDir, "mending.snap.db.tmp-4711"), "left by an interrupted attempt");
  // A repair that fails must not touch the WAL. The simulation checks what a successful one writes.
  let writes = 0;
  const wal = { write: () => Promise.resolve(void writes++) } as unknown as Wal;
  const outcome = await restoreFromPeer({ ...options, downloads: fileDownloads(options) }, log(), wal).then(
    () => "repaired",
    String,
  );
  assert.equal(writes, outcome === "repaired" ? 1 : 0);
  return { outcome, fetchedFrom, files: readdirSync(snapDir) };
}

const tooOld = { snapshot: mark(9, 2) };

test("tries responsive peers first, because an unresponsive one may be waiting for this member's snapshot", async (t) => {
  const result = await repair(t, (id, downloads) => (id === 2n && downloads === 0 ? "silent" : {}), tooOld);
  assert.match(result.outcome, /no peer provided a snapshot/);
  assert.deepEqual([result.fetchedFrom, result.files], [[3n, 2n], []]);
});

test("downloads only from a peer that shows this member's history, unless the check is off", async (t) => {
  const peers: Peer[] = [
    "silent",
    "etcd",
    { identity: [] },
    { isQuarantined: true },
    { identity: ["y"], formerIdentity: ["x"] },
  ];
  for (const peer of peers) {
    assert.deepEqual((await repair(t, () => peer)).fetchedFrom, []);
    assert.deepEqual((await repair(t, (id) => (id === 2n ? peer : {}))).fetchedFrom, [3n]);
  }
  assert.equal((await repair(t, () => "etcd", { checksHistory: false })).outcome, "repaired");
});

test("checks each peer again just before its download", async (t) => {
  const result = await repair(t, (_, downloads) => (downloads === 0 ? {} : { identity: ["y"] }), tooOld);
  assert.match(result.outcome, /another history/);
  assert.deepEqual(result.fetchedFrom, [2n]);
});

test("rejects a snapshot that contradicts a committed entry", async (t) => {
  for (const snapshot of [mark(10, 3), mark(11, 2), mark(12, 4), mark(30, 2)]) {
    const { outcome, files } = await repair(t, () => ({}), { snapshot });
    assert.match(outcome, /contradicts the committed entry/);
    assert.deepEqual(files, []);
  }
  for (const snapshot of [mark(10, 2), mark(12, 3), mark(13, 4), mark(30, 3)])
    assert.equal((await repair(t, () => ({}), { snapshot })).outcome, "repaired");
});
