/**
 * Cluster membership: the members with their IDs and URLs, the cluster version, and the rules that validate a change.
 *
 * Thread: the pure functions run anywhere. `MembershipStore` belongs to the apply thread, which persists each change
 * together with its entry.
 *
 * Invariants: a removed ID is never reused, and no two members share an ID or a peer URL.
 *
 *   const id = memberIdOf(peerURLs, clusterToken);                 // the same ID that etcd computes
 *   const membership = new MembershipStore({ backend, localId, clusterId, learnersMax, logger });
 *   membership.apply(change);                                      // an error class, or null on success
 *   backend.endEntry(index, term, membership.confStateBytes());
 */
export { clusterIdOf, hasStarted, urlsOf, memberIdOf, memberIdText, type Member } from "./member.js";
export { alarmsForClients, diskAlarmIdOf } from "./disk-alarm.js";
export { applyConfChange, withLearners, applyJointChange, encodeSwap } from "./conf-state.js";
export {
  formatConfState,
  formatMember,
  formatMembers,
  formatPromoteContext,
  formatContext,
  MembershipFormatError,
  parseConfChangeContext,
  parseConfState,
  parseMember,
  parseMembers,
} from "./member-json.js";
export { replacementOf, successorIdOf, vacancyOf, type Replacement } from "./replacement.js";
export { quorumOf, validateConfChange, type ConfChange, type Membership } from "./rules.js";
export { MembershipStore, type DowngradeInfo } from "./membership-store.js";
export { parsePeerUrls } from "./peer-urls.js";
export { clusterVersionText, compareMajorMinor, parseVersion, serverVersionText, type Version } from "./version.js";
export { findV2Data, formatV2Store, isV2DataPath } from "./v2-store.js";
export { acceptedChanges, hasExisted, vacanciesAfter, type Vacancies } from "./vacancies.js";
export { attributesIn, confChangesIn, readConfChange } from "./conf-entries.js";
