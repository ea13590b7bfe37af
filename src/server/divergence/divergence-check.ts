/**
 * Compares this member's history and state with those of its peers, and takes it out of service if they differ. See
 * docs/corruption.md. The data travels with the connections and probes that members make anyway.
 *
 * Thread: main. Invariants:
 * - A member stops only itself, and only because of responses from its peers' URLs. A stray process that connects to it can
 *   be rejected, but cannot stop it.
 * - Nothing is written to the Raft log, and no data is changed.
 */
import { randomUUID } from "node:crypto";
import type { StateSample } from "../../apply/index.js";
import type { PeerGuard, PeerNetwork, PeerReport, PeerRpcResponse } from "../../peer/index.js";
import type { Logger } from "../../platform/base/index.js";
import { EtcdError } from "../../proto/errors/index.js";
import { none } from "../../raft/index.js";
import { memberIdText, quorumOf, type Member } from "../../state/membership/index.js";
import type { MemberIdentity } from "../bootstrap/bootstrap.js";
import type { MemberCore } from "../member/member-core.js";
import type { ApplyClient } from "../requests/apply-client.js";
import { decodeClaim, encodeClaim, type Claim } from "./claim.js";
import type { HistoryFile } from "./history-file.js";
import {
  areSeparateInstallations,
  chooseIdentity,
  claimedSegments,
  compareHistories,
  identitiesDiffer,
  type History,
  type IdentitySource,
} from "./history.js";
import { mismatchesOf, PeerEvidence, standingAmong } from "./peer-evidence.js";
import type { QuarantineMark } from "./quarantine-mark.js";
import { compareSamples, parseSamples } from "./samples.js";

/** Seconds between collections of the apply thread's samples. */
const sampleTicks = 2;
/** Seconds that a dispute may last before the member stops serving. That is enough for two probes of every peer. */
const disputeTicksMax = 10;

interface DivergenceCheckOptions {
  readonly identity: MemberIdentity;
  readonly directoryId: string;
  /** The index that had been applied when this process started. */
  readonly startIndex: number;
  readonly core: MemberCore;
  readonly apply: Pick<ApplyClient, "progress" | "stateSamples" | "hashAt">;
  readonly network: Pick<PeerNetwork, "sendRequest">;
  readonly history: Pick<HistoryFile, keyof History | "setIdentity">;
  readonly mark: Pick<QuarantineMark, "path" | "read" | "write">;
  readonly logger: Logger;
}

export class DivergenceCheck implements PeerGuard {
  readonly #options: DivergenceCheckOptions;
  readonly #runId = randomUUID();
  readonly #peers = new Map<bigint, PeerEvidence>();
  readonly #logged = new WeakSet<PeerEvidence>();
  #samples: readonly StateSample[] = [];
  #isSampling = false;
  #isHashing = false;
  /** Whether an entry that this process proposed has been applied, which shows that it has the leader's log. */
  #hasJoined = false;
  #isStopped = false;
  #ticks = 0;
  #disputeTicks = 0;
  /** Seconds for which some voter has differed, even if a quorum confirms this member. */
  #mismatchTicks = 0;

  constructor(options: DivergenceCheckOptions) {
    this.#options = options;
    void options.core.ready.then(() => {
      this.#hasJoined = true;
      this.#acquireIdentity();
    });
  }

  /** Resumes the quarantine of an earlier run. */
  start(): void {
    const reason = this.#options.mark.read();
    if (reason !== null) this.#quarantine(reason);
  }

  /**
   * Called when the member has been removed and is about to exit. It no longer checks its own data, because the members
   * that replaced it can have formed an identity that it does not know.
   */
  stop(): void {
    this.#isStopped = true;
  }

  /** The peers that differ from this member or are quarantined. */
  get divergedPeers(): { readonly id: bigint; readonly isQuarantined: boolean }[] {
    return [...this.#peers].flatMap(([id, { difference, claim }]) => {
      const isQuarantined = claim?.isQuarantined === true;
      return isQuarantined || difference !== null ? { id, isQuarantined } : [];
    });
  }

  /** The highest Raft index at which a peer is known to have had this member's state, or 0. */
  get verifiedIndex(): number {
    return Math.max(0, ...[...this.#peers.values()].map(({ agreedIndex }) => agreedIndex));
  }

  get isDisputed(): boolean {
    return this.#disputeTicks > 0;
  }

  claim(): string {
    const own = this.#ownClaim();
    return encodeClaim({ ...own, segments: claimedSegments(own.segments) });
  }

  report(): PeerReport {
    return { claim: this.claim(), samples: this.#samples };
  }

  admits(claim: string | undefined, { isRemoved }: { readonly isRemoved: boolean }): boolean {
    const caller = new PeerEvidence();
    caller.claim = claim === undefined ? null : decodeClaim(claim);
    if (isRemoved) return caller.claim === null || !areSeparateInstallations(this.#options.history, caller.claim);
    caller.compareClaims(this.#ownClaim());
    return !this.#options.core.isQuarantined && !caller.isExcluded;
  }

  excludes(id: bigint): boolean {
    return this.#options.core.isQuarantined || this.#peers.get(id)?.isExcluded === true;
  }

  reported(id: bigint, report: PeerReport): void {
    const own = this.#ownClaim();
    const claim = typeof report.claim === "string" ? decodeClaim(report.claim) : null;
    // The peer's URL may now lead to another member.
    if (claim !== null && (claim.memberId !== memberIdText(id) || claim.clusterId !== own.clusterId)) return;
    let peer = this.#peers.get(id);
    if (peer === undefined || peer.claim?.directoryId !== claim?.directoryId)
      this.#peers.set(id, (peer = new PeerEvidence()));
    peer.setClaim(claim);
    peer.compareClaims(own);
    if (claim === null || report.samples === undefined) return;
    peer.samples = parseSamples(report.samples);
    peer.record(compareSamples(this.#samples, peer.samples));
  }

  /** Must be called once per second. */
  tick(): void {
    const { core } = this.#options;
    if (this.#isStopped) return;
    if (++this.#ticks % sampleTicks === 0 && this.#areSamplesOutdated) void this.#collectSamples();
    if (core.isQuarantined) return;
    for (const [id, peer] of this.#peers) {
      if (this.#hasJoined && !core.cluster.view.members.has(id)) this.#peers.delete(id);
      else if (!peer.isSameHistory || peer.lacksEntries || peer.isExcluded) peer.compareClaims(this.#ownClaim());
      this.#logDifference(id, peer);
    }
    this.#acquireIdentity();
    this.#updateStanding();
  }

  get #quorum(): number {
    return quorumOf(this.#options.core.cluster.view.voters.length);
  }

  #isVoter(id: bigint): boolean {
    return this.#options.core.cluster.view.members.get(id)?.isLearner === false;
  }

  #ownClaim(): Claim {
    const { core, identity, directoryId, history, startIndex } = this.#options;
    return {
      memberId: memberIdText(identity.memberId),
      clusterId: memberIdText(identity.clusterId),
      runId: this.#runId,
      directoryId,
      identity: history.identity,
      formerIdentity: history.formerIdentity,
      restoredRevision: history.restoredRevision,
      segments: history.segments,
      startIndex: this.#hasJoined ? 0 : startIndex,
      lastIndex: core.raft.lastIndex,
      leaderId: core.leader !== none && this.#isVoter(identity.memberId) ? memberIdText(core.leader) : "",
      rejected: [...this.#peers.values()].flatMap(({ isForeign, claim }) => (isForeign ? claim!.runId : [])),
      isQuarantined: core.isQuarantined,
    };
  }

  get #areSamplesOutdated(): boolean {
    if (this.#isSampling || ![...this.#peers.values()].some(({ claim }) => claim !== null)) return false;
    const last = this.#samples.at(-1);
    return last?.state["checksum"] === undefined || last.index < this.#options.apply.progress.appliedIndex;
  }

  async #collectSamples(): Promise<void> {
    this.#isSampling = true;
    this.#samples = await this.#options.apply.stateSamples();
    this.#isSampling = false;
    for (const peer of this.#peers.values()) peer.record(compareSamples(this.#samples, peer.samples));
  }

  #acquireIdentity(): void {
    const { core, history, identity, directoryId } = this.#options;
    if (!this.#hasJoined) return;
    if (history.identity.length > 0) return this.#copyLeaderIdentity();
    const followers = core.raft.node.progress().flatMap(({ id, match }) => (match > 0 ? id : []));
    const members: IdentitySource[] = [
      { identity: [], directoryId, isVoter: this.#isVoter(identity.memberId), sharesLog: true },
    ];
    for (const [id, peer] of this.#peers) {
      const { claim, difference } = peer;
      if (claim === null || claim.isQuarantined || difference !== null) continue;
      if (compareHistories(history, claim) === "different") continue;
      const sharesLog = id === core.leader || followers.includes(id) || peer.isSameHistory || peer.agreedIndex > 0;
      members.push({ ...claim, isVoter: this.#isVoter(id), sharesLog });
    }
    const chosen = chooseIdentity(members, this.#quorum, this.#awaitsReport);
    if (chosen !== null) history.setIdentity(chosen);
  }

  /** Raft can work before a report arrives, because a peer that this member cannot dial sends its messages by POST. */
  get #awaitsReport(): boolean {
    const { core, identity } = this.#options;
    const followers = core.raft.node.progress().flatMap(({ id, match, isActive }) => (match > 0 && isActive ? id : []));
    // Without a leader, the member waits for the next one.
    return [core.leader, ...followers].some((id) => id !== identity.memberId && !this.#peers.has(id));
  }

  /** Keeps a cluster from having two identities, of which a later member would recognize only one. */
  #copyLeaderIdentity(): void {
    const { core, history } = this.#options;
    const leader = this.#peers.get(core.leader);
    if (leader === undefined || leader.claim === null || leader.difference !== null) return;
    if (identitiesDiffer(history, leader.claim) && compareHistories(history, leader.claim) === "same")
      history.setIdentity(leader.claim.identity);
  }

  #updateStanding(): void {
    const { core, identity, logger, mark } = this.#options;
    const voters = [...this.#peers].flatMap(([id, peer]) => (this.#isVoter(id) ? peer : []));
    const standing = standingAmong(voters, this.#quorum, this.#isVoter(identity.memberId));
    this.#disputeTicks = standing === "disputed" ? this.#disputeTicks + 1 : 0;
    if (standing === "outvoted") {
      const reason = this.#reason();
      this.#quarantine(reason);
      mark.write(reason);
    } else if (standing === "consistent" && core.isDiverged) {
      logger.warn("the divergence is resolved; serving clients again");
      core.setDiverged(false);
    } else if (this.#disputeTicks === disputeTicksMax) {
      const fields = { reason: this.#reason(), advice: "start the other members; see docs/corruption.md" };
      logger.error(
        "this member differs from a peer, and no quorum confirms its data; rejecting client requests",
        fields,
      );
      core.setDiverged(true);
    }
    const ticks = (this.#mismatchTicks = mismatchesOf(voters).length > 0 ? this.#mismatchTicks + 1 : 0);
    // A hash reads the whole store, so the comparisons become rarer.
    const isHashDue = ticks > 0 && (ticks % 64 === 0 || Number.isInteger(Math.log2(ticks)));
    if (isHashDue && !this.#isHashing) void this.#consultByHash();
  }

  /** Compares HashKV with the voters that take no samples, so that etcd members can settle a dispute about keys. */
  async #consultByHash(): Promise<void> {
    const sample = this.#samples.at(-1);
    if (sample === undefined) return;
    this.#isHashing = true;
    const consulted = this.#options.core.cluster.view.voters.flatMap((member) => {
      const peer = this.#peers.get(member.id);
      return peer?.claim === null ? this.#compareHashes(member, peer, sample) : [];
    });
    await Promise.all(consulted);
    this.#isHashing = false;
  }

  async #compareHashes(member: Member, peer: PeerEvidence, { index, state }: StateSample): Promise<void> {
    const { apply, network } = this.#options;
    const revision = state["revision"]!;
    const response = await new Promise<PeerRpcResponse<"hashKv">>((resolve) =>
      network.sendRequest(member, { topic: "hashKv", revision }, resolve),
    );
    if (response === null || "error" in response) return;
    const [own, theirs] = [await apply.hashAt(revision), response.value];
    if (own instanceof EtcdError || own.compactRevision !== theirs.compactRevision) return;
    const difference = `at revision ${revision}, HashKV is ${own.hash} here and ${theirs.hash} there`;
    peer.record({
      index,
      names: ["keys", "bytes", "checksum"],
      difference: own.hash === theirs.hash ? null : difference,
    });
  }

  #reason(): string {
    const lacking = `it lacks entry ${this.#options.startIndex}, which this member has applied`;
    return [...this.#peers]
      .filter(([, { difference, lacksEntries }]) => difference !== null || lacksEntries)
      .map(([id, { difference }]) => `peer ${memberIdText(id)}: ${difference ?? lacking}`)
      .join("; ");
  }

  #logDifference(id: bigint, peer: PeerEvidence): void {
    const reason = peer.difference ?? (peer.claim?.isQuarantined === true ? "it is quarantined" : null);
    if (reason === null || this.#logged.has(peer)) return;
    this.#logged.add(peer);
    this.#options.logger.warn("a peer has diverged from this member", { "remote-peer-id": memberIdText(id), reason });
  }

  #quarantine(reason: string): void {
    const { core, logger, mark } = this.#options;
    logger.error("this member has diverged from a quorum of its cluster and is quarantined", {
      reason,
      path: mark.path,
      advice: "keep its data directory, which may be the only good copy; see docs/corruption.md",
    });
    core.quarantine();
  }
}
