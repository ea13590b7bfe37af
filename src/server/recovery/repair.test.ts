/** Tests fetching a peer's snapshot and reconciling the WAL with it. */
import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { EntryBatch, silentLogger } from "../../platform/base/index.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { makeConfig } from "../../platform/config/index.js";
import type { Member } from "../../state/membership/index.js";
import { NoNetwork, type PeerNetwork } from "../../peer/index.js";
import { emptyConfState } from "../../proto/index.js";
import { ReplayedLog } from "../bootstrap/bootstrap.js";
import { reconcileWal, restoreFromPeer } from "./repair.js";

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
    const restored = reconcileWal(member, mark(index, index === 10 ? 2 : 3));
    assert.equal(restored.resetTo, null, `snapshot at ${index}`);
    assert.deepEqual([member.mark.index, member.lastIndex], [index, 20]);
    assert.deepEqual(member.hardState, { term: 4, vote: 7n, commit: Math.max(12, index) });
  }
});

test("resets a WAL that lacks the snapshot's last entry, and keeps the vote unless the term advances", () => {
  const lagging = log();
  assert.deepEqual(reconcileWal(lagging, mark(30, 4)).resetTo, { term: 4, vote: 7n, commit: 30 });
  assert.deepEqual([lagging.mark.index, lagging.lastIndex], [30, 30]);
  const later = log();
  assert.deepEqual(reconcileWal(later, mark(30, 6)).resetTo, { term: 6, vote: 0n, commit: 30 });
  // The local entry 15 has a different term, so it and all later entries were never committed.
  const diverged = log();
  assert.deepEqual(reconcileWal(diverged, mark(15, 4)).resetTo, { term: 4, vote: 7n, commit: 15 });
  assert.equal(diverged.lastIndex, 15);
});

test("tries responsive peers first, because an unresponsive one may be waiting for this member's snapshot", async (t) => {
  const snapDir = temporaryDirOf(t);
  const members = [1n, 2n, 3n].map((id): Member => {
    const [peerURLs, clientURLs] = [[`http://127.0.0.1:${id}`], ["http://127.0.0.1:9"]];
    return { id, name: `m${id}`, peerURLs, clientURLs, isLearner: false };
  });
  const fetchedFrom: bigint[] = [];
  const sendRequest: PeerNetwork["sendRequest"] = ({ peerURLs }, { topic }, done) => {
    const value = topic === "members" ? { clusterId: 9n, members } : {};
    done(peerURLs[0] === members[1]!.peerURLs[0] ? null : ({ value } as Parameters<typeof done>[0]));
  };
  const fetchStore: PeerNetwork["fetchStore"] = ({ id }) => {
    fetchedFrom.push(id);
    return Promise.reject(new Error("snapshot unavailable"));
  };
  const options = {
    config: makeConfig(new Map([["name", "m1"] as const, ["initial-cluster", initialCluster(members)] as const])),
    network: Object.assign(new NoNetwork(silentLogger), { sendRequest, fetchStore }),
    jobs: { checkSnapshot: () => assert.fail("unexpected snapshot check") },
    logger: silentLogger,
    identity: { memberId: 1n, clusterId: 9n },
    snapDir,
  };
  writeFileSync(join(snapDir, "mending.snap.db.tmp-4711"), "left by an interrupted attempt");
  await assert.rejects(restoreFromPeer(options, log()), /no peer provided a snapshot/);
  assert.deepEqual(fetchedFrom, [3n, 2n]);
  assert.deepEqual(readdirSync(snapDir), []);
});
