/**
 * Applies entries about the cluster rather than its keys: membership, attributes, versions and alarms. They are rare,
 * so they are fully decoded, and each is reported to the main thread through the worker's port.
 */
import { alarmsForClients, readConfChange, type MembershipStore } from "../../state/membership/index.js";
import { ReplyKind, type ReplyBatchWriter } from "../../platform/native/index.js";
import {
  AlarmAction,
  type AlarmRequest,
  AlarmType,
  ConfChangeType,
  decodeAlarmRequest,
  decodeClusterMemberAttrSetRequest,
  decodeClusterVersionSetRequest,
  decodeDowngradeInfoSetRequest,
  emptyConfState,
  encodeAlarmResponse,
} from "../../proto/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { AlarmStore } from "./alarm-store.js";
import type { ActiveAlarm, FromApply } from "../messages/control.js";
import type { ApplyMetrics } from "../requests/metrics.js";
import { type HeaderWriter, noCall } from "../requests/response.js";
import type { TenantStore } from "./tenant-store.js";

interface ClusterApplierOptions {
  readonly store: MvccStore;
  readonly membership: MembershipStore;
  readonly alarms: AlarmStore;
  readonly tenants: Pick<TenantStore, "membersChanged">;
  readonly replies: ReplyBatchWriter;
  readonly header: HeaderWriter;
  readonly localId: bigint;
  readonly metrics: ApplyMetrics;
  readonly post: (event: FromApply) => void;
}

export class ClusterApplier {
  readonly #options: ClusterApplierOptions;

  constructor(options: ClusterApplierOptions) {
    this.#options = options;
  }

  /** Applies a ConfChange. Returns the ConfState to store with the entry, or undefined if the change was rejected. */
  confChange(index: number, bytes: Uint8Array, start: number, end: number): Uint8Array | undefined {
    const { membership, localId, post, tenants } = this.#options;
    const change = readConfChange(bytes.subarray(start, end));
    const rejection = membership.apply(change);
    if (rejection === null) tenants.membersChanged(membership.members);
    post({
      type: "confChange",
      index,
      accepted: rejection === null,
      id: change.id,
      changeType: change.type,
      nodeId: rejection === null ? change.nodeId : 0n,
      context: change.context,
      rejection: rejection === null ? null : { code: rejection.code, message: rejection.message },
      confState: membership.confState ?? emptyConfState,
      members: membership.sortedMembers(),
      removedSelf: rejection === null && change.type === ConfChangeType.RemoveNode && change.nodeId === localId,
    });
    return rejection === null ? membership.confStateBytes() : undefined;
  }

  /** Applies a ConfChangeV2. Returns the ConfState to store with the entry. */
  jointChange(index: number, data: Uint8Array): Uint8Array | undefined {
    const { membership, post } = this.#options;
    membership.applyJoint(data);
    post({ type: "jointChange", index, confState: membership.confState!, members: membership.sortedMembers() });
    return membership.confStateBytes();
  }

  clusterVersion(index: number, bytes: Uint8Array, start: number, end: number): void {
    const { membership, post } = this.#options;
    membership.setClusterVersion(decodeClusterVersionSetRequest(bytes, start, end).ver);
    post({ type: "clusterVersion", index, version: membership.clusterVersion ?? "" });
  }

  memberAttributes(index: number, bytes: Uint8Array, start: number, end: number, isOwn: boolean): void {
    const { membership, post } = this.#options;
    const request = decodeClusterMemberAttrSetRequest(bytes, start, end);
    const attributes = request.memberAttributes;
    membership.setAttributes(request.memberID, attributes?.name ?? "", attributes?.clientUrls ?? []);
    post({ type: "members", index, members: membership.sortedMembers(), isOwn });
  }

  downgradeInfo(index: number, bytes: Uint8Array, start: number, end: number): void {
    const { membership, post } = this.#options;
    const { enabled, ver } = decodeDowngradeInfoSetRequest(bytes, start, end);
    membership.setDowngrade(enabled, ver);
    post({ type: "downgrade", index, downgrade: membership.downgrade });
  }

  alarm(index: number, bytes: Uint8Array, start: number, end: number, callId: number): void {
    const { alarms, membership, post, replies, header, store } = this.#options;
    const request = decodeAlarmRequest(bytes, start, end);
    const reported = this.#changeAlarm(request);
    if (request.action !== AlarmAction.GET) post({ type: "alarms", index, alarms: alarms.all });
    if (callId === noCall) return;
    const rest = encodeAlarmResponse({
      alarms: alarmsForClients(reported, membership).map(({ memberId, alarm }) => ({ memberID: memberId, alarm })),
    });
    const revision = store.currentRevision;
    const at = replies.begin(callId, ReplyKind.MessageAndEnd, header.size(revision) + rest.length);
    const restAt = header.write(revision, replies.bytes, at);
    replies.bytes.set(rest, restAt);
    replies.finish(restAt + rest.length);
  }

  /** Executes an alarm request, and returns the alarms to list in its response. */
  #changeAlarm(request: AlarmRequest): readonly ActiveAlarm[] {
    const { alarms, membership, metrics } = this.#options;
    const { action, memberID, alarm } = request;
    const ownerId = alarmsForClients([{ memberId: memberID, alarm }], membership)[0]!.memberId;
    if (action === AlarmAction.GET) return alarms.get(alarm);
    if (action === AlarmAction.ACTIVATE && alarm !== AlarmType.NONE) {
      metrics.alarm(ownerId, alarm, 1);
      return [alarms.activate(memberID, alarm)];
    }
    const deactivated = action === AlarmAction.DEACTIVATE ? alarms.deactivate(memberID, alarm) : undefined;
    if (deactivated === undefined) return [];
    metrics.alarm(ownerId, alarm, -1);
    return [deactivated];
  }
}
