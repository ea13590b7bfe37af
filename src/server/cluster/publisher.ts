/**
 * Makes the proposals that a member issues on its own behalf: its name and client URLs after each start, and its
 * NOSPACE alarm. Each is proposed again until it has been applied.
 *
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import { diskAlarmIdOf, memberIdText, type Member } from "../../state/membership/index.js";
import type { MemberIdentity } from "../bootstrap/bootstrap.js";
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
}

/** The inputs from which `updateDiskAlarm` decides whether to raise or clear the alarm. */
export interface DiskState {
  readonly low: boolean;
  /** Whether this member's disk alarm is active. */
  readonly isRaised: boolean;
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

  constructor(options: PublisherOptions, clusterVersion: string | null) {
    this.#options = options;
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
    this.#proposeNoSpaceAlarm(alarmActivate, this.#options.identity.memberId);
  }

  /**
   * Makes this member's disk alarm follow the state of its disk. This is called after every poll, so it also corrects a
   * proposal that was lost or applied late, and an operator's disarm.
   */
  updateDiskAlarm({ low, isRaised, isBehind = false }: DiskState): void {
    const { logger, identity } = this.#options;
    if (low ? isRaised : !isRaised && !isBehind) return;
    if (low) logger.warn("the disk is nearly full; raising alarm");
    else if (isRaised) logger.info("disk space is available again; clearing alarm");
    this.#proposeNoSpaceAlarm(low ? alarmActivate : alarmDeactivate, diskAlarmIdOf(identity.memberId));
  }

  get #clientUrls(): readonly string[] {
    return this.#options.config.advertiseClientUrls.map((url) => url.text);
  }

  #proposeNoSpaceAlarm(action: number, memberID: bigint): void {
    this.#options.requests.proposeInternal(
      RequestField.Alarm,
      encodeAlarmRequest({ action, memberID, alarm: alarmNoSpace }),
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
