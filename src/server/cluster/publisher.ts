/**
 * What a member tells its cluster by itself, through the log: its name and client URLs after each start; alarms it
 * must raise.
 *
 * Thread: main. Each is proposed again until it has been applied.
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
  /** How long to wait for an own proposal before it is made again. */
  readonly timeoutMs: number;
  readonly requests: Pick<Requests, "proposeInternal">;
  /** Without it an alarm of the last run stays until an operator disarms it. */
  readonly shortage?: Pick<LowDiskMark, "isSet">;
}

/** What `diskSpace` judges by. */
export interface DiskState {
  readonly low: boolean;
  /** NOSPACE is active for this member. */
  readonly isRaised: boolean;
  readonly isOverQuota: boolean;
}

export class Publisher {
  /** Resolves once this member's attributes have been applied. */
  readonly published: Promise<void>;
  /** Resolves once the cluster has a version, without which no call of the API is answered. */
  readonly capable: Promise<void>;
  readonly #options: PublisherOptions;
  #resolvePublished: () => void = () => {};
  #resolveCapable: () => void = () => {};
  #isPublished = false;
  #publishedMs = Number.NEGATIVE_INFINITY;
  #hasLeader = false;
  /** Whether NOSPACE was raised for the disk. */
  readonly #shortage: Pick<LowDiskMark, "isSet">;
  /** The alarm was asked for at the last look, and may come yet: what is asked for next comes behind it. */
  #isRaising = false;

  constructor(options: PublisherOptions, clusterVersion: string | null) {
    this.#options = options;
    this.#shortage = options.shortage ?? { isSet: false };
    this.published = new Promise((resolve) => {
      this.#resolvePublished = resolve;
    });
    this.capable = new Promise((resolve) => {
      this.#resolveCapable = resolve;
    });
    if (clusterVersion !== null) this.clusterVersionSet(clusterVersion);
  }

  /** A leader is known, or none is. */
  leaderChanged(isKnown: boolean): void {
    this.#hasLeader = isKnown;
  }

  get isPublished(): boolean {
    return this.#isPublished;
  }

  /** Proposes what is due; called at each tick and after each event that may make something due. */
  tick(nowMs: number): void {
    if (!this.#hasLeader || this.#isPublished || nowMs - this.#publishedMs < this.#options.timeoutMs) return;
    this.#publishedMs = nowMs;
    this.#publishAttributes();
  }

  /** This run's proposal has been applied, and so all that was acknowledged before it; or a snapshot. */
  membersChanged(members: readonly Member[]): void {
    const { config, identity, logger, timeoutMs } = this.#options;
    const { memberId, clusterId } = identity;
    const self = members.find((member) => member.id === memberId);
    if (this.#isPublished || self === undefined || self.name !== config.name) return;
    // Another member's attributes may come first, after a restart with other URLs.
    if (self.clientURLs.join() !== this.#clientUrls.join()) return;
    this.#isPublished = true;
    logger.info("published local member to cluster through raft", {
      "local-member-id": memberIdText(memberId),
      "local-member-attributes": `{Name:${self.name} ClientURLs:[${self.clientURLs.join(" ")}]}`,
      "cluster-id": memberIdText(clusterId),
      "publish-timeout": `${timeoutMs / 1000}s`,
    });
    this.#resolvePublished();
  }

  /** The cluster version has been applied. */
  clusterVersionSet(version: string): void {
    this.#logCapabilities(version);
    this.#resolveCapable();
  }

  /** Raises NOSPACE for this member: writes will be refused, reads go on, until an operator disarms it. */
  raiseNoSpace(): void {
    this.#proposeNoSpaceAlarm(alarmActivate);
  }

  /**
   * While the disk is nearly full NOSPACE is raised, again when an operator has taken it back or it was lost; once
   * there is room it is taken back, unless it was raised for the quota.
   */
  updateDiskAlarm({ low, isRaised, isOverQuota }: DiskState): void {
    const { logger } = this.#options;
    const mayBeRaised = isRaised || this.#isRaising;
    this.#isRaising = low && !isRaised;
    if (low) {
      if (!isRaised) logger.warn("the disk is nearly full; raising alarm");
      if (!isRaised) this.#proposeNoSpaceAlarm(alarmActivate);
      if (!isRaised || !isOverQuota) this.#shortage.isSet = true;
    } else if (this.#shortage.isSet) {
      if (isRaised) logger.info("disk space is available again; clearing alarm");
      if (mayBeRaised) this.#proposeNoSpaceAlarm(alarmDeactivate);
      // Before that, the last run's alarm may be in a part of the log that is not applied yet.
      if (!isRaised && this.#isPublished) this.#shortage.isSet = false;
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
