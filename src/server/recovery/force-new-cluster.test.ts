/** Tests --force-new-cluster on a WAL that ends within a replacement of member 3 by member 4. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryBatch, EntryType, silentLogger } from "../../platform/base/index.js";
import {
  ConfChangeType,
  decodeRaftConfChange,
  emptyConfState,
  encodeRaftConfChange,
  type ConfState,
} from "../../proto/index.js";
import { applyConfChange, applyJointChange, encodeSwap } from "../../state/membership/index.js";
import { ReplayedLog } from "../bootstrap/bootstrap.js";
import { forceNewCluster } from "./force-new-cluster.js";

test("leaves any member as the only voter, whichever entries of a replacement are committed", () => {
  const before: ConfState = { ...emptyConfState, voters: [1n, 2n, 3n], learners: [4n] };
  for (const localId of [1n, 3n, 4n]) {
    for (const commit of [0, 1, 2]) {
      const log = new ReplayedLog();
      for (const [i, data] of [encodeSwap({ oldId: 3n, newId: 4n }), new Uint8Array(0)].entries())
        log.entriesRecord(EntryBatch.single({ term: 1, index: i + 1, type: EntryType.ConfChangeV2, data }));
      log.hardStateRecord({ term: 1, vote: 0n, commit });
      forceNewCluster(
        log,
        { confState: before, consistentIndex: 0 },
        { localId, keepsWal: false, logger: silentLogger },
      );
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
  const stored = { confState: { ...emptyConfState, voters: [1n, 4n] }, consistentIndex: 0 };
  const entries = forceNewCluster(log, stored, { localId: 1n, keepsWal: false, logger: silentLogger });
  assert.equal(decodeRaftConfChange(entries!.bytes).nodeId, 4n);
});
