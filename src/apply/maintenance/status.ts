/** Encodes the responses that come directly from this member's state: Status, MemberList and Tenants.List. */
import { memoryBudget } from "../../platform/base/index.js";
import { ErrNoLeader, keyIndexFullError } from "../../proto/errors/index.js";
import { alarmsForClients, serverVersionText, type MembershipStore } from "../../state/membership/index.js";
import {
  encodeMemberListResponse,
  encodeStatusResponse,
  encodeTenantListResponse,
  type ResponseHeaderInit,
} from "../../proto/index.js";
import type { Backend } from "../../storage/backend/index.js";
import type { MvccStore } from "../../storage/mvcc/index.js";
import type { AlarmStore } from "../write/alarm-store.js";
import { isKeyIndexFull } from "../write/quota.js";
import type { TenantStore } from "../write/tenant-store.js";
import type { CallsHeader } from "../messages/messages.js";
import { defaultQuotaBytes } from "../messages/control.js";

export interface StatusSources {
  readonly clusterId: bigint;
  readonly localId: bigint;
  readonly quotaBackendBytes: number;
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly membership: MembershipStore;
  readonly alarms: AlarmStore;
  readonly tenants: TenantStore;
}

const alarmNames: Readonly<Record<number, string>> = { 1: "NOSPACE", 2: "CORRUPT" };

/**
 * Formats an alarm as Go prints the message. Go varies between one and two spaces from build to build; this uses one.
 */
function alarmText(memberId: bigint, alarm: number): string {
  const member = memberId === 0n ? "" : `memberID:${memberId} `;
  return `${member}alarm:${alarmNames[alarm] ?? alarm}`;
}

/** Encodes a StatusResponse. `appliedIndex` is this member's applied index. */
export function encodeStatus(sources: StatusSources, header: CallsHeader, appliedIndex: number): Uint8Array {
  const { store, backend, membership, alarms, quotaBackendBytes } = sources;
  const sizes = backend.sizes();
  const noLeader = header.leaderId === 0n ? [ErrNoLeader.message] : [];
  const isCompacted = store.compactRevision === store.currentRevision;
  const isIndexFull = isKeyIndexFull(store.indexUsedBytes, memoryBudget().keyIndexBytesMax, isCompacted);
  return encodeStatusResponse({
    header: responseHeader(sources, header),
    version: serverVersionText,
    dbSize: sizes.total,
    leader: header.leaderId,
    raftIndex: header.commitIndex,
    raftTerm: header.raftTerm,
    raftAppliedIndex: appliedIndex,
    errors: [
      ...noLeader,
      ...(isIndexFull ? [keyIndexFullError().message] : []),
      ...alarmsForClients(alarms.all, membership).map(({ memberId, alarm }) => alarmText(memberId, alarm)),
    ],
    dbSizeInUse: sizes.inUse,
    isLearner: membership.localIsLearner,
    storageVersion: membership.storageVersion,
    dbSizeQuota: quotaBackendBytes === 0 ? defaultQuotaBytes : quotaBackendBytes,
    downgradeInfo: membership.downgrade,
  });
}

/** Encodes a MemberListResponse, sorted by member ID. Its header has no revision. */
export function encodeMemberList(sources: StatusSources, header: CallsHeader): Uint8Array {
  return encodeMemberListResponse({
    header: { clusterId: sources.clusterId, memberId: sources.localId, raftTerm: header.raftTerm },
    members: sources.membership.sortedMembers().map((member) => ({
      ID: member.id,
      name: member.name,
      peerURLs: member.peerURLs,
      clientURLs: member.clientURLs,
      isLearner: member.isLearner,
      replacedBy: member.replacedBy,
    })),
  });
}

export function encodeTenantList(sources: StatusSources, header: CallsHeader): Uint8Array {
  const { quotas, state } = sources.tenants;
  const usage = quotas.all.map(({ keys, bytes }) => ({ keys, bytes }));
  return encodeTenantListResponse({ header: responseHeader(sources, header), settings: state.settings, usage });
}

function responseHeader({ clusterId, localId, store }: StatusSources, { raftTerm }: CallsHeader): ResponseHeaderInit {
  return { clusterId, memberId: localId, revision: store.currentRevision, raftTerm };
}
