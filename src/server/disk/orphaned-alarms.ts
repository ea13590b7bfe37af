/**
 * Clears NOSPACE alarms that no member would clear: those of removed members, and those that a restored cluster found in
 * its snapshot. As in etcd, one that may be for the quota stays while the
 * database is at its quota. It is cleared through Raft, so that etcd members apply the same entries.
 *
 * Thread: main.
 */
import type { ActiveAlarm } from "../../apply/index.js";
import type { Logger } from "../../platform/base/index.js";
import { AlarmAction, AlarmType, encodeAlarmRequest, RequestField } from "../../proto/index.js";
import { none } from "../../raft/index.js";
import { diskAlarmIdOf, memberIdText } from "../../state/membership/index.js";
import type { ClusterView } from "../cluster/cluster-view.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import type { SpaceGuard } from "./space-guard.js";

const retryMs = 1000;

interface OrphanedAlarmsOptions {
  readonly space: Pick<SpaceGuard, "alarms" | "isNearQuota">;
  readonly view: Pick<ClusterView, "removed" | "isServingLearner">;
  readonly raft: Pick<RaftLoop, "leader">;
  readonly requests: Pick<Requests, "proposeInternal">;
  readonly logger: Logger;
}

const noSpaceIds = (alarms: readonly ActiveAlarm[]): bigint[] =>
  alarms.flatMap(({ alarm, memberId }) => (alarm === AlarmType.NOSPACE ? memberId : []));

export class OrphanedAlarms {
  readonly #options: OrphanedAlarmsOptions;
  /** The members whose alarms come from a snapshot. A restored member may have the same ID as before. */
  #restoredIds: readonly bigint[];
  #proposedMs = -Infinity;

  /** `term` is that of the last applied entry. Only a restored cluster has alarms before its first election. */
  constructor(options: OrphanedAlarmsOptions, term: number) {
    this.#options = options;
    this.#restoredIds = term <= 1 ? noSpaceIds(options.space.alarms) : [];
  }

  /** Called on every tick, and when the leader or the alarms change. */
  check(nowMs: number): void {
    const { space, view, raft, requests, logger } = this.#options;
    if (space.alarms.length === 0 && this.#restoredIds.length === 0) return;
    const ids = noSpaceIds(space.alarms);
    this.#restoredIds = this.#restoredIds.filter((id) => ids.includes(id));
    if (view.isServingLearner) return;
    if (raft.leader === none || nowMs - this.#proposedMs < retryMs) return;
    const isOrphaned = (id: bigint): boolean =>
      view.removed.has(diskAlarmIdOf(id)) ||
      (!space.isNearQuota && (view.removed.has(id) || this.#restoredIds.includes(id)));
    for (const memberID of ids.filter(isOrphaned)) {
      this.#proposedMs = nowMs;
      logger.info("clearing the NOSPACE alarm of a former member", { "member-id": memberIdText(memberID) });
      const request = { action: AlarmAction.DEACTIVATE, memberID, alarm: AlarmType.NOSPACE };
      requests.proposeInternal(RequestField.Alarm, encodeAlarmRequest(request));
    }
  }
}
