/**
 * Membership: who belongs to the cluster, their IDs and URLs, the cluster version, and the rules that a change must
 * pass when it is applied.
 * Thread: pure functions anywhere; `MembershipStore` lives in apply, which stores it with the entry that changed it.
 * Invariants: a removed ID never comes back; two members share no ID and no peer URL.
 *
 *   const id = memberIdOf(peerURLs, clusterToken);                 // etcd's own, so that both sides agree
 *   const refusal = readyToRemoveVoter(…);                         // strict reconfiguration: before it is proposed
 *   const membership = new MembershipStore({ backend, localId, clusterId, learnersMax, logger });
 *   membership.apply(change);                                      // null, or why it changes nothing
 *   backend.endEntry(index, term, membership.confStateBytes());
 */
export { clusterIdOf, memberIdOf, memberIdText, type Member } from "./member.js";
export { applyConfChange } from "./conf-state.js";
export {
  formatConfState,
  formatMember,
  formatMembers,
  formatPromoteContext,
  MembershipFormatError,
  parseConfChangeContext,
  parseConfState,
  parseMember,
  parseMembers,
} from "./member-json.js";
export {
  readyToAddVoter,
  readyToPromote,
  readyToRemoveVoter,
  validateConfChange,
  type ConfChange,
  type Membership,
} from "./rules.js";
export { MembershipStore, type DowngradeInfo } from "./membership-store.js";
export { parsePeerUrls } from "./peer-urls.js";
export { clusterVersionText, compareMajorMinor, parseVersion, serverVersionText, type Version } from "./version.js";
export { formatV2Store } from "./v2-store.js";
