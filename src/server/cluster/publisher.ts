/**
 * Makes the proposals that a member issues on its own behalf: its name and client URLs after each start, and its
 * NOSPACE alarm. Each is proposed again until it has been applied.
 *
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
import type { MemberIdentity } from "../bootstrap/bootstrap.js";
import type { LowDiskMark } from "../disk/low-disk-mark.js";
import type { Requests } from "../requests/requests.js";
import { encodeAlarmRequest, encodeClusterMemberAttrSetRequest, RequestField } from "../../proto/index.js";

const alarmActivate = 1;
const alarmDeactivate = 2;
const alarmNoSpace = 1;

interface PublisherOptions {
  readonly config: Config;
  readonly identity: MemberIdentity;
  readonly logger: Logger;
  /** How long to wait for a proposal to be applied before repeating it. */
  readonly timeoutMs: number;
  readonly requests: Pick<Requests, "proposeInternal">;
  /**
   * Persists that NOSPACE was raised for lack of disk space. Without it, an alarm from the previous run stays until an
   * operator disarms it.
   */
  readonly shortage?: Pick<LowDiskMark, "isSet">;
}

/** The inputs from which `updateDiskAlarm` decides whether to raise or clear the alarm. */
export interface DiskState {
  readonly low: boolean;
  /** Whether NOSPACE is active for this member. */
  readonly isRaised: boolean;
  readonly isOverQuota: boolean;
  /** Whether the member has dropped entries, so that the alarm may be active without its knowledge. */
  readonly isBehind?: boolean;
}

export class Publisher {
  /** Resolves once this member's attributes have been applied. */
  readonly published: Promise<void>;
  /**
   * Resolves once the cluster has a version, which the first API calls wait for. Also resolves if the published member
   * has no leader to set one, because serializable reads need neither.
   */
  readonly capable: Promise<void>;
  readonly #options: PublisherOptions;
  #resolvePublished: () => void = () => {};
  #resolveCapable: () => void = () => {};
  #isPublished = false;
  #publishedMs = Number.NEGATIVE_INFINITY;
  #hasLeader = false;
  /** Whether NOSPACE was raised for lack of disk space, as opposed to the quota. */
  readonly #shortage: Pick<LowDiskMark, "isSet">;
  /**
   * Whether the last poll proposed the alarm. That proposal may still be applied, and any later proposal is ordered
   * after it.
   */
  #isRaising = false;
  /**
   * Whether an alarm was proposed for the disk, and has not been seen since. It may wait for a quorum for any time, also
   * at a peer while this member restarts.
   */
  #isAlarmPending: boolean;

  constructor(options: PublisherOptions, clusterVersion: string | null) {
    this.#options = options;
    this.#shortage = options.shortage ?? { isSet: false };
    this.#isAlarmPending = this.#shortage.isSet;
    this.published = new Promise((resolve) => {
      this.#resolvePublished = resolve;
    });
    this.capable = new Promise((resolve) => {
      this.#resolveCapable = resolve;
    });
    if (clusterVersion !== null) this.clusterVersionSet(clusterVersion);
  }

  /** Called when a leader is elected or lost. */
  leaderChanged(isKnown: boolean): void {
    this.#hasLeader = isKnown;
    if (!isKnown && this.#isPublished) this.#resolveCapable();
  }

  get isPublished(): boolean {
    return this.#isPublished;
  }

  /**
   * Proposes the member's attributes if that is due. Called at each tick, and after each event that may make it due.
   */
  tick(nowMs: number): void {
    if (!this.#hasLeader || this.#isPublished || nowMs - this.#publishedMs < this.#options.timeoutMs) return;
    this.#publishedMs = nowMs;
    this.#publishAttributes();
  }

  /**
   * Called when this run's proposal has been applied, and with it everything acknowledged before it. Also called when a
   * snapshot is installed.
   */
  membersChanged(members: readonly Member[]): void {
    const { config, identity, logger, timeoutMs } = this.#options;
    const { memberId, clusterId } = identity;
    const self = members.find((member) => member.id === memberId);
    if (this.#isPublished || self === undefined || self.name !== config.name) return;
    // After a restart with different URLs, a peer's attributes may be applied first, while ours are still the old ones.
    if (self.clientURLs.join() !== this.#clientUrls.join()) return;
    this.#isPublished = true;
    logger.info("published local member to cluster through raft", {
      "local-member-id": memberIdText(memberId),
      "local-member-attributes": `{Name:${self.name} ClientURLs:[${self.clientURLs.join(" ")}]}`,
      "cluster-id": memberIdText(clusterId),
      "publish-timeout": `${timeoutMs / 1000}s`,
    });
    this.#resolvePublished();
    if (!this.#hasLeader) this.#resolveCapable();
  }

  /** Called when the cluster version has been applied. */
  clusterVersionSet(version: string): void {
    this.#logCapabilities(version);
    this.#resolveCapable();
  }

  /** Raises NOSPACE for this member. Until an operator disarms it, writes are rejected and reads continue. */
  raiseNoSpace(): void {
    this.#shortage.isSet = false;
    this.#proposeNoSpaceAlarm(alarmActivate);
  }

  /**
   * Raises NOSPACE while the disk is nearly full, and raises it again if an operator disarms it or the proposal is
   * lost. Clears the alarm once there is space, unless it was raised for the quota.
   */
  updateDiskAlarm({ low, isRaised, isOverQuota, isBehind = false }: DiskState): void {
    const { logger } = this.#options;
    const mayBeRaised = isRaised || isBehind || this.#isRaising;
    this.#isRaising = low && !isRaised;
    if (low || isRaised) this.#isAlarmPending = !isRaised;
    if (low) {
      if (!isRaised) logger.warn("the disk is nearly full; raising alarm");
      if (!isRaised) this.#proposeNoSpaceAlarm(alarmActivate);
      if (!isRaised || !isOverQuota) this.#shortage.isSet = true;
    } else if (this.#shortage.isSet) {
      if (isRaised || isBehind) logger.info("disk space is available again; clearing alarm");
      if (mayBeRaised) this.#proposeNoSpaceAlarm(alarmDeactivate);
      // Until this member is published, the previous run's alarm may still be in the unapplied part of the log.
      // This run's may still be on its way, and the proposal that clears it may be lost.
      if (!isRaised && !isBehind && this.#isPublished && !this.#isAlarmPending) this.#shortage.isSet = false;
    }
  }

  get #clientUrls(): readonly string[] {
    return this.#options.config.advertiseClientUrls.map((url) => url.text);
  }

  #proposeNoSpaceAlarm(action: number): void {
    const { identity, requests } = this.#options;
    requests.proposeInternal(
      RequestField.Alarm,
      encodeAlarmRequest({ action, memberID: identity.memberId, alarm: alarmNoSpace }),
    );
  }

  #publishAttributes(): void {
    const { config, identity, requests } = this.#options;
    const { memberId } = identity;
    const clientUrls = this.#clientUrls;
    requests.proposeInternal(
      RequestField.ClusterMemberAttrSet,
      encodeClusterMemberAttrSetRequest({ memberID: memberId, memberAttributes: { name: config.name, clientUrls } }),
    );
  }

  #logCapabilities(version: string): void {
    this.#options.logger.info("enabled capabilities for version", { "cluster-version": version.replace(/\.\d+$/, "") });
  }
}
