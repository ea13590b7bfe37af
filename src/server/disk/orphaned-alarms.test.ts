/** Tests which members clear the NOSPACE alarm of a removed member. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../platform/base/index.js";
import { AlarmType, decodeAlarmRequest } from "../../proto/index.js";
import { diskAlarmIdOf } from "../../state/membership/index.js";
import { OrphanedAlarms } from "./orphaned-alarms.js";

test("a serving learner leaves a removed member's alarm to the voters", () => {
  const proposalsOf = (isServingLearner: boolean): number => {
    let count = 0;
    const options = {
      space: { alarms: [{ memberId: 7n, alarm: AlarmType.NOSPACE }], isNearQuota: false },
      view: { removed: new Set([7n]), isServingLearner },
      raft: { leader: 1n },
      requests: { proposeInternal: () => void count++ },
      logger: silentLogger,
    };
    new OrphanedAlarms(options, 2).check(0);
    return count;
  };
  assert.deepEqual([proposalsOf(false), proposalsOf(true)], [1, 0]);
});

test("at the quota, only a removed member's disk alarm is cleared", () => {
  const cleared: bigint[] = [];
  const alarms = [7n, diskAlarmIdOf(7n), diskAlarmIdOf(8n)].map((memberId) => ({ memberId, alarm: AlarmType.NOSPACE }));
  const proposeInternal = (_: number, message: Uint8Array): void =>
    void cleared.push(decodeAlarmRequest(message).memberID);
  const view = { removed: new Set([7n]), isServingLearner: false };
  const options = { space: { alarms, isNearQuota: true }, view, raft: { leader: 1n }, logger: silentLogger };
  new OrphanedAlarms({ ...options, requests: { proposeInternal } }, 2).check(0);
  assert.deepEqual(cleared, [diskAlarmIdOf(7n)]);
});
