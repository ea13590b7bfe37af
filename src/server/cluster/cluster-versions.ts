/**
 * The leader's monitor of the cluster version (etcd's version monitor). The cluster version is the lowest version of
 * any member. It rises as members are upgraded, and drops by one minor version when a downgrade is enabled.
 *
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import {
  clusterVersionText,
  compareMajorMinor,
  memberIdText,
  parseVersion,
  serverVersionText,
  type Version,
} from "../../state/membership/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import { encodeClusterVersionSetRequest, encodeDowngradeInfoSetRequest, RequestField } from "../../proto/index.js";
import type { Pauses } from "../raft/pauses.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import type { Requests } from "../requests/requests.js";
import type { ClusterView } from "./cluster-view.js";

/** Interval between version checks (etcd's monitorVersionInterval). */
const intervalMs = 4000;
/** The version of a new cluster until the versions of all members are known. */
const provisionalVersion: Version = { major: 3, minor: 0, patch: 0 };

interface ClusterVersionsOptions {
  readonly localId: bigint;
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "sendRequest">;
  readonly barriers: Barriers;
  /** Time after which a version check is considered failed. */
  readonly timeoutMs: number;
  /** Interval between checks while the cluster has no version, which its first calls wait for. */
  readonly electionMs: number;
  /** --downgrade-check-time. If 0, a downgrade never ends automatically. */
  readonly downgradeCheckMs: number;
  readonly logger: Logger;
  readonly raft: Pick<RaftLoop, "isLeader">;
  readonly pauses: Pick<Pauses, "isLeaderInDoubt">;
  readonly requests: Pick<Requests, "proposeInternal">;
}

/** The versions of all members, or null if any of them is unknown. */
type Versions = readonly Version[] | null;

/** Returns the only valid downgrade target for a version: one minor version lower. */
export function downgradeTargetOf({ major, minor }: Version): Version {
  return { major, minor: minor - 1, patch: 0 };
}

export class ClusterVersions {
  readonly #options: ClusterVersionsOptions;
  #nextMs = 0;
  #nextDowngradeMs = 0;
  /** The time at which the check in progress is considered failed. `#checkId` identifies that check. */
  #checkDeadlineMs = Number.NEGATIVE_INFINITY;
  #checkId = 0;

  constructor(options: ClusterVersionsOptions) {
    this.#options = options;
  }

  tick(nowMs: number): void {
    const { downgradeCheckMs, view } = this.#options;
    if (!this.#options.raft.isLeader) return;
    if (nowMs >= this.#nextMs) this.check(nowMs);
    if (downgradeCheckMs === 0 || !view.downgrade.enabled || nowMs < this.#nextDowngradeMs) return;
    this.#nextDowngradeMs = nowMs + downgradeCheckMs;
    this.#fetchVersions((versions) => this.#endDowngrade(versions));
  }

  /** Called when this member becomes leader. Abandons any check from an earlier term and starts a new one. */
  becameLeader(nowMs: number): void {
    this.#endCheck(this.#checkId);
    this.check(nowMs);
  }

  /** Starts a version check if this member is the leader and no check is in progress. */
  check(nowMs: number): void {
    const { barriers, electionMs, raft, timeoutMs, view } = this.#options;
    if (!raft.isLeader || nowMs < this.#checkDeadlineMs) return;
    this.#nextMs = nowMs + (view.version === null ? electionMs : intervalMs);
    this.#checkDeadlineMs = nowMs + timeoutMs;
    const checkId = ++this.#checkId;
    // The decisions of previous leaders must be applied first.
    barriers.linearizable((error) => {
      if (error === null && raft.isLeader) this.#fetchVersions((versions) => this.#decide(checkId, versions));
      else this.#endCheck(checkId);
    });
  }

  /** Called when a cluster version has been applied, possibly the one that the current check proposed. */
  versionApplied(): void {
    this.#endCheck(this.#checkId);
  }

  /** A proposal of a leader that has been replaced during a pause would be forwarded to its successor. */
  get #mayDecide(): boolean {
    return this.#options.raft.isLeader && !this.#options.pauses.isLeaderInDoubt;
  }

  #endCheck(checkId: number): void {
    if (checkId === this.#checkId) this.#checkDeadlineMs = Number.NEGATIVE_INFINITY;
  }

  /** Requests every member's version. If a request never completes, `done` is never called. */
  #fetchVersions(done: (versions: Versions) => void): void {
    const { view, network } = this.#options;
    const { others } = view;
    const versions: Version[] = [parseVersion(serverVersionText)!];
    let isComplete = true;
    let missing = others.length;
    for (const member of others) {
      network.sendRequest(member, { topic: "version" }, (response) => {
        const version = response !== null && "value" in response ? parseVersion(response.value.server) : undefined;
        if (version === undefined) isComplete = false;
        else versions.push(version);
        if (--missing === 0) done(isComplete ? versions : null);
      });
    }
    if (others.length === 0) done(versions);
  }

  /**
   * Proposes a new cluster version if one is needed. The check then stays in progress until that version is applied, so
   * that it is not proposed twice.
   */
  #decide(checkId: number, versions: Versions): void {
    if (checkId !== this.#checkId) return;
    const { logger, requests, view } = this.#options;
    const next = this.#mayDecide ? nextVersion(view, versions) : null;
    if (next === null) return this.#endCheck(checkId);
    if (next === "invalid downgrade") {
      this.#endCheck(checkId);
      logger.error("Failed to monitor cluster version", { error: "invalid downgrade target" });
    } else {
      const to = clusterVersionText(next);
      if (view.version === null) {
        logger.info("setting up initial cluster version using v3 API", { "cluster-version": to });
      } else {
        const from = clusterVersionText(parseVersion(view.version)!);
        logger.info("updating cluster version using v3 API", { from, to });
      }
      requests.proposeInternal(RequestField.ClusterVersionSet, encodeClusterVersionSetRequest({ ver: `${to}.0` }));
    }
  }

  /** Ends the downgrade once all members run its target version. */
  #endDowngrade(versions: Versions): void {
    const { localId, logger, requests, view } = this.#options;
    const target = parseVersion(view.downgrade.targetVersion);
    if (!this.#mayDecide || versions === null || target === undefined || !view.downgrade.enabled) return;
    if (versions.some((version) => compareMajorMinor(version, target) !== 0)) return;
    logger.info("the cluster has been downgraded", {
      "local-member-id": memberIdText(localId),
      "cluster-version": view.downgrade.targetVersion,
    });
    requests.proposeInternal(RequestField.DowngradeInfoSet, encodeDowngradeInfoSetRequest({ enabled: false }));
  }
}

/** Returns the cluster version to propose, or null to keep the current one. Leaders that run etcd decide the same. */
function nextVersion(view: ClusterView, versions: Versions): Version | "invalid downgrade" | null {
  const oldest = versions?.toSorted(compareMajorMinor)[0];
  if (view.version === null) return oldest ?? provisionalVersion;
  if (oldest === undefined) return null;

  const current = parseVersion(view.version)!;
  const target = view.downgrade.enabled ? parseVersion(view.downgrade.targetVersion) : undefined;
  if (target === undefined) return oldest.major === current.major && oldest.minor > current.minor ? oldest : null;

  const isTarget = (version: Version): boolean => compareMajorMinor(version, target) === 0;
  if (isTarget(current)) return null;
  return [current, oldest].map(downgradeTargetOf).every(isTarget) ? target : "invalid downgrade";
}
