/** Tests --force-new-cluster on a WAL with membership changes that the database lacks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType, silentLogger } from "../../platform/base/index.js";
import {
  ConfChangeType,
  decodeRaftConfChange,
  emptyConfState,
  encodeInternalRaftRequest,
  encodeRaftConfChange,
  type ConfState,
} from "../../proto/index.js";
import {
  applyConfChange,
  applyJointChange,
  confChangesIn,
  encodeSwap,
  formatMember,
  formatPromoteContext,
  type Member,
} from "../../state/membership/index.js";
import { ReplayedLog } from "../bootstrap/bootstrap.js";
import { forceNewCluster } from "./force-new-cluster.js";

const member = (id: bigint, isLearner = false): Member => ({
  id,
  name: "",
  peerURLs: [`http://m${id}:2380`],
  clientURLs: [],
  isLearner,
});

function force(log: ReplayedLog, confState: ConfState, localId: bigint): EntryBatch | null {
  const members = [...confState.voters.map((id) => member(id)), ...confState.learners.map((id) => member(id, true))];
  const ready = { confState, members, removedMembers: [], consistentIndex: 0 };
  return forceNewCluster({ log, ready, learnersMax: 1 }, { localId, keepsWal: false, logger: silentLogger });
}

test("leaves any member as the only voter, whichever entries of a replacement are committed", () => {
  const before: ConfState = { ...emptyConfState, voters: [1n, 2n, 3n], learners: [4n] };
  for (const localId of [1n, 3n, 4n]) {
    for (const commit of [0, 1, 2]) {
      const log = new ReplayedLog();
      for (const [i, data] of [encodeSwap({ oldId: 3n, newId: 4n }), new Uint8Array(0)].entries())
        log.entriesRecord(EntryBatch.single({ term: 1, index: i + 1, type: EntryType.ConfChangeV2, data }));
      log.hardStateRecord({ term: 1, vote: 0n, commit });
      force(log, before, localId);
      let state = before;
      for (const batch of log.batches) {
        for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
          const data = batch.dataOf(index);
          if (batch.typeOf(index) === EntryType.ConfChangeV2) state = applyJointChange(state, data);
          else {
            const { type = 0, nodeId = 0n } = decodeRaftConfChange(data);
            state = applyConfChange(state, type as ConfChangeType, nodeId);
          }
        }
      }
      assert.deepEqual(state, { ...emptyConfState, voters: [localId] }, `member ${localId}, commit index ${commit}`);
    }
  }
});

test("removes a new voter although the WAL holds an attempt to abandon its replacement", () => {
  const log = new ReplayedLog();
  const context = Buffer.from('{"id":4,"onlyIfLearner":true}');
  const data = encodeRaftConfChange({ type: ConfChangeType.RemoveNode, nodeId: 4n, context });
  log.entriesRecord(EntryBatch.single({ term: 1, index: 1, type: EntryType.ConfChange, data }));
  log.hardStateRecord({ term: 1, vote: 0n, commit: 1 });
  const entries = force(log, { ...emptyConfState, voters: [1n, 4n] }, 1n);
  assert.equal(decodeRaftConfChange(entries!.bytes).nodeId, 4n);
});

test("a sole voter keeps a write that follows the rejected addition of a voter", () => {
  const log = new ReplayedLog();
  const context = formatMember({ ...member(1n), id: 2n });
  const data = encodeRaftConfChange({ type: ConfChangeType.AddNode, nodeId: 2n, context });
  log.entriesRecord(EntryBatch.single({ term: 1, index: 1, type: EntryType.ConfChange, data }));
  log.entriesRecord(
    EntryBatch.single({ term: 1, index: 2, type: EntryType.Normal, data: encodeInternalRaftRequest({ put: {} }) }),
  );
  log.hardStateRecord({ term: 1, vote: 0n, commit: 1 });
  assert.equal(force(log, { ...emptyConfState, voters: [1n] }, 1n), null);
  assert.equal(log.hardState?.commit, 2);
});

test("removes a learner that this member accepted only when it started, whether or not it was promoted", () => {
  const change = (type: ConfChangeType, context: Uint8Array) => ({
    type: EntryType.ConfChange,
    data: encodeRaftConfChange({ type, nodeId: 3n, context }),
  });
  const entries = [
    change(ConfChangeType.AddLearnerNode, formatMember(member(3n, true))),
    { type: EntryType.Normal, data: encodeInternalRaftRequest({ clusterMemberAttrSet: { memberID: 3n } }) },
    change(ConfChangeType.AddNode, formatPromoteContext(3n)),
  ];
  const removedAt = (commit: number): unknown[] => {
    const log = new ReplayedLog();
    for (const [i, entry] of entries.entries())
      log.entriesRecord(EntryBatch.single({ term: 1, index: i + 1, ...entry }));
    log.hardStateRecord({ term: 1, vote: 0n, commit });
    const removals = force(log, { ...emptyConfState, voters: [1n, 2n], learners: [4n] }, 1n)!;
    return [...confChangesIn([removals], Infinity).values()].map(({ nodeId }) => nodeId);
  };
  assert.deepEqual(removedAt(3), [2n, 3n, 4n]);
  assert.deepEqual(removedAt(2), [2n, 3n, 4n]);
  assert.deepEqual(removedAt(1), [2n, 4n]);
});
