/** Tests the source of each Status field, and that alarms are formatted as in etcd. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { MembershipStore } from "../../state/membership/index.js";
import { AlarmType, decodeStatusResponse, type StatusResponse } from "../../proto/index.js";
import { Bucket, MemoryBackend, metaKey } from "../../storage/backend/index.js";
import { AlarmStore } from "../write/alarm-store.js";
import { clusterId, memberId, Harness } from "../harness.test-support.js";
import { encodeStatus, type StatusSources } from "./status.js";

class SizedBackend extends MemoryBackend {
  override sizes(): { total: number; inUse: number; inUseOnDisk: number; packed: number } {
    return { total: 8192, inUse: 4096, inUseOnDisk: 4096, packed: 0 };
  }
}

/** Builds a member's state. `change` fills the backend before the member opens it. */
async function sourcesOf(change: (backend: MemoryBackend) => void, quotaBackendBytes = 0): Promise<StatusSources> {
  const backend = new SizedBackend();
  change(backend);
  const { store, tenants } = await Harness.open({ backend });
  const membership = new MembershipStore({
    backend,
    localId: memberId,
    clusterId,
    learnersMax: 1,
    logger: silentLogger,
  });
  const alarms = new AlarmStore(backend);
  return { clusterId, localId: memberId, quotaBackendBytes, store, backend, membership, alarms, tenants };
}

const header = { raftTerm: 7, minAppliedIndex: 0, commitIndex: 12, leaderId: memberId, startMs: 0 };

async function statusOf(...stored: Parameters<typeof sourcesOf>): Promise<StatusResponse> {
  return decodeStatusResponse(encodeStatus(await sourcesOf(...stored), header, 11));
}

const nothing = (): void => {};

test("formats alarms as Go does, omitting a member ID of 0", async () => {
  const { errors } = await statusOf((backend) => {
    const alarms = new AlarmStore(backend);
    alarms.activate(0n, AlarmType.CORRUPT);
    alarms.activate(0xffff_ffff_ffff_ffffn, AlarmType.CORRUPT);
    alarms.activate(3n, AlarmType.NOSPACE);
    alarms.activate(0n, 9);
  });
  assert.deepEqual(errors, [
    "memberID:3 alarm:NOSPACE",
    "alarm:CORRUPT",
    "memberID:18446744073709551615 alarm:CORRUPT",
    "alarm:9",
  ]);
});

test("reports the sizes, the effective quota and the member's role", async () => {
  const learner = '{"id":10276657743932975437,"peerURLs":["http://a:1"],"isLearner":true}';
  const status = await statusOf((backend) => {
    backend.put(Bucket.Meta, metaKey.storageVersion, Buffer.from("3.6.0"));
    backend.put(Bucket.Members, Buffer.from(memberId.toString(16)), Buffer.from(learner));
  }, 12_345);
  assert.deepEqual([status.dbSize, status.dbSizeInUse, status.dbSizeQuota], [8192, 4096, 12_345]);
  assert.deepEqual([status.storageVersion, status.isLearner], ["3.6.0", true]);
  assert.deepEqual([status.leader, status.raftIndex, status.raftAppliedIndex], [memberId, 12, 11]);
  const fresh = await statusOf(nothing);
  assert.deepEqual([fresh.storageVersion, fresh.isLearner, fresh.errors], ["", false, []]);
  assert.equal((await statusOf(nothing, -1)).dbSizeQuota, -1, "the quota is disabled");
});
