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
  formatContext,
  formatMember,
  formatPromoteContext,
  type Member,
} from "../../state/membership/index.js";
import { ReplayedLog } from "../bootstrap/bootstrap.js";
import { membershipAt } from "../bootstrap/wal-membership.js";
import { forceNewCluster } from "./force-new-cluster.js";

const member = (id: bigint, isLearner = false): Member => ({
  id,
  name: "",
  peerURLs: [`http://m${id}:2380`],
  clientURLs: [],
  isLearner,
});

function force(log: ReplayedLog, confState: ConfState, localId: bigint): EntryBatch[] {
  const members = [...confState.voters.map((id) => member(id)), ...confState.learners.map((id) => member(id, true))];
  const ready = { confState, members, removedMembers: [], consistentIndex: 0 };
  return forceNewCluster({ log, ready, learnersMax: 1 }, localId, silentLogger);
}

function logOf(commit: number, ...entries: { type: EntryType; data: Uint8Array }[]): ReplayedLog {
  const log = new ReplayedLog();
  for (const [i, entry] of entries.entries()) log.entriesRecord(EntryBatch.single({ term: 1, index: i + 1, ...entry }));
  log.hardStateRecord({ term: 1, vote: 0n, commit });
  return log;
}

const removal = (nodeId: bigint, context: Uint8Array = new Uint8Array(0)) => ({
  type: EntryType.ConfChange,
  data: encodeRaftConfChange({ type: ConfChangeType.RemoveNode, nodeId, context }),
});

const put = { type: EntryType.Normal, data: encodeInternalRaftRequest({ put: {} }) };

test("leaves any member as the only voter, whichever entries of a replacement are committed", () => {
  const before: ConfState = { ...emptyConfState, voters: [1n, 2n, 3n], learners: [4n] };
  for (const localId of [1n, 3n, 4n]) {
    for (const commit of [0, 1, 2]) {
      const swap = [encodeSwap({ oldId: 3n, newId: 4n }), new Uint8Array(0)];
      const log = logOf(commit, ...swap.map((data) => ({ type: EntryType.ConfChangeV2, data })));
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
  const log = logOf(1, removal(4n, Buffer.from('{"id":4,"onlyIfLearner":true}')));
  const entries = force(log, { ...emptyConfState, voters: [1n, 4n] }, 1n);
  assert.equal(decodeRaftConfChange(entries[0]!.bytes).nodeId, 4n);
});

test("a sole voter keeps a write that follows the rejected addition of a voter", () => {
  const context = formatMember({ ...member(1n), id: 2n });
  const data = encodeRaftConfChange({ type: ConfChangeType.AddNode, nodeId: 2n, context });
  const log = logOf(1, { type: EntryType.ConfChange, data }, put);
  assert.deepEqual(force(log, { ...emptyConfState, voters: [1n] }, 1n), []);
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
  const removedAt = (count: number): unknown[] => {
    const log = logOf(1, ...entries.slice(0, count));
    const removals = force(log, { ...emptyConfState, voters: [1n, 2n], learners: [4n] }, 1n);
    return [...confChangesIn(removals, Infinity).values()].map(({ nodeId }) => nodeId);
  };
  assert.deepEqual(removedAt(3), [2n, 3n, 4n]);
  assert.deepEqual(removedAt(2), [2n, 3n, 4n]);
  assert.deepEqual(removedAt(1), [2n, 4n]);
});

test("keeps the writes after an uncommitted removal of this member", () => {
  const log = logOf(0, removal(1n), put);
  const entries = force(log, { ...emptyConfState, voters: [1n, 2n] }, 1n);
  assert.deepEqual(entries, log.batches);
  const data = entries.map((batch) => Buffer.from(batch.dataOf(batch.firstIndex)));
  assert.deepEqual(data.slice(0, 2), [Buffer.alloc(0), Buffer.from(put.data)]);
  assert.deepEqual([[...confChangesIn(entries, Infinity).values()][0]?.nodeId, log.hardState?.commit], [2n, 3]);
});

const addition = (nodeId: bigint, type: ConfChangeType = ConfChangeType.AddLearnerNode) => ({
  type: EntryType.ConfChange,
  data: encodeRaftConfChange({ type, nodeId, context: formatMember(member(nodeId, type !== ConfChangeType.AddNode)) }),
});
const founders = (...ids: bigint[]) => ids.map((id) => addition(id, ConfChangeType.AddNode));
const rejoin = (oldId: bigint, newId: bigint) =>
  removal(oldId, formatContext(member(newId, true), { replaces: oldId }));

test("the successor that a removal names is not added afterwards, even if a rejected change follows", () => {
  for (const rejected of [[], [removal(2n)]]) {
    const log = logOf(3 + rejected.length, ...founders(1n, 2n), rejoin(2n, 3n), ...rejected);
    const entries = force(log, emptyConfState, 1n);
    assert.equal([...confChangesIn(entries, Infinity).values()].at(-1)?.type, ConfChangeType.UpdateNode);
  }
});

test("counts the successors that are yet to be added, until the operator changes the membership", () => {
  const vacanciesAfter = (...changes: ReturnType<typeof removal>[]): number => {
    const log = logOf(5 + changes.length, ...founders(1n, 2n, 3n, 4n, 5n), ...changes);
    const ready = { confState: emptyConfState, members: [], removedMembers: [], consistentIndex: 0 };
    return membershipAt({ log, ready, learnersMax: 1 }).vacancies;
  };
  const both = [rejoin(4n, 6n), rejoin(5n, 7n)];
  assert.equal(vacanciesAfter(...both), 2);
  assert.equal(vacanciesAfter(...both, addition(7n)), 1);
  assert.equal(vacanciesAfter(...both, removal(5n)), 2, "a repeated removal is rejected");
  assert.equal(vacanciesAfter(...both, addition(7n), addition(8n)), 1, "a second learner is rejected");
  assert.equal(vacanciesAfter(...both, addition(8n)), 0);
});
