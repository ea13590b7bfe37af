/**
 * The cluster's version, which its leader decides: the lowest that all members speak, up as they are upgraded, down by
 * one minor version when a downgrade is enabled (etcd's version monitor).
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
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Barriers } from "../requests/barriers.js";
import type { Requests } from "../requests/requests.js";
import type { ClusterView } from "./cluster-view.js";

/** Between two looks (etcd's monitorVersionInterval). */
const intervalMs = 4000;
/** While somebody's version is not known and the cluster has none yet. */
const lowest: Version = { major: 3, minor: 0, patch: 0 };

interface ClusterVersionsOptions {
  readonly localId: bigint;
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "sendRequest">;
  readonly barriers: Barriers;
  /** Members are asked for so long. */
  readonly timeoutMs: number;
  /** Between two looks while the cluster has no version, and so serves nobody. */
  readonly electionMs: number;
  /** --downgrade-check-time; 0: downgrades never end by themselves. */
  readonly downgradeCheckMs: number;
  readonly logger: Logger;
  readonly raft: Pick<RaftLoop, "isLeader">;
  readonly requests: Pick<Requests, "proposeInternal">;
}

/** Members' versions; null: one of them is not known. */
type Versions = readonly Version[] | null;

/** The version that a downgrade may lead to. */
export function downgradeTargetOf({ major, minor }: Version): Version {
  return { major, minor: minor - 1, patch: 0 };
}

export class ClusterVersions {
  readonly #options: ClusterVersionsOptions;
  #nextMs = 0;
  #nextDowngradeMs = 0;
  /** The look under way, and when it is taken to have failed. */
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

  /** This member leads from now on: what it looked for as a former leader is over. */
  becameLeader(nowMs: number): void {
    this.#endCheck(this.#checkId);
    this.check(nowMs);
  }

  /** Looks now, when this member leads. */
  check(nowMs: number): void {
    const { barriers, electionMs, raft, timeoutMs, view } = this.#options;
    if (!raft.isLeader || nowMs < this.#checkDeadlineMs) return;
    this.#nextMs = nowMs + (view.version === null ? electionMs : intervalMs);
    this.#checkDeadlineMs = nowMs + timeoutMs;
    const checkId = ++this.#checkId;
    // What former leaders have decided must be known first.
    barriers.linearizable((error) => {
      if (error === null && raft.isLeader) this.#fetchVersions((versions) => this.#decide(checkId, versions));
      else this.#endCheck(checkId);
    });
  }

  /** The cluster has a version, maybe the one that the look under way has proposed. */
  versionApplied(): void {
    this.#endCheck(this.#checkId);
  }

  #endCheck(checkId: number): void {
    if (checkId === this.#checkId) this.#checkDeadlineMs = Number.NEGATIVE_INFINITY;
  }

  /** Asks all members for their versions. One that never answers leaves the look without an end. */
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

  /** A look that proposes a version lasts until that is applied, so that nothing is proposed twice. */
  #decide(checkId: number, versions: Versions): void {
    if (checkId !== this.#checkId) return;
    const { raft, logger, requests, view } = this.#options;
    const next = raft.isLeader ? nextVersion(view, versions) : null;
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

  /** All members run the version that the downgrade was for. */
  #endDowngrade(versions: Versions): void {
    const { raft, localId, logger, requests, view } = this.#options;
    const target = parseVersion(view.downgrade.targetVersion);
    if (!raft.isLeader || versions === null || target === undefined || !view.downgrade.enabled) return;
    if (versions.some((version) => compareMajorMinor(version, target) !== 0)) return;
    logger.info("the cluster has been downgraded", {
      "local-member-id": memberIdText(localId),
      "cluster-version": view.downgrade.targetVersion,
    });
    requests.proposeInternal(RequestField.DowngradeInfoSet, encodeDowngradeInfoSetRequest({ enabled: false }));
  }
}

function nextVersion({ version, downgrade }: ClusterView, versions: Versions): Version | "invalid downgrade" | null {
  const current = version === null ? null : parseVersion(version)!;
  const least = versions === null ? null : versions.reduce((a, b) => (compareMajorMinor(b, a) < 0 ? b : a));
  if (current === null) return least ?? lowest;
  if (least === null) return null;
  const target = downgrade.enabled ? parseVersion(downgrade.targetVersion) : undefined;
  if (target !== undefined) {
    if (compareMajorMinor(target, current) === 0) return null;
    const fits = [current, least].every((from) => compareMajorMinor(downgradeTargetOf(from), target) === 0);
    return fits ? target : "invalid downgrade";
  }
  return current.major === least.major && compareMajorMinor(current, least) < 0 ? least : null;
}
