/**
 * Decides whether a learner is ready to vote: it has applied the Raft log, has the ID of the lineage, and reaches the
 * voters without a relay. Only the learner knows these, so the member that decides asks it.
 *
 * Thread: main.
 */
import type { PeerNetwork, PeerRpcRequest, ReadinessReport } from "../../peer/index.js";
import type { RaftNode } from "../../raft/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
import type { History } from "../divergence/history.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { ClusterView } from "./cluster-view.js";

/** Maximum time that a learner gets to apply the entries that were committed when it was asked (thesis §4.2.1). */
const catchUpMsMax = 1000;
/** Maximum number of reports that wait for entries to be applied. Further ones do not wait. */
const waitingReportsMax = 64;

interface ReadinessOptions {
  readonly localId: bigint;
  readonly clusterId: bigint;
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "activeSince" | "sendRequest">;
  readonly raft: Pick<RaftLoop, "commitIndex" | "storedIndex"> & { readonly node: Pick<RaftNode, "progress"> };
  /** Undefined with --divergence-check=false. */
  readonly history?: Pick<History, "identity"> | undefined;
  readonly nowMs: () => number;
}

interface WaitingReport {
  readonly index: number;
  readonly deadlineMs: number;
  readonly resume: () => void;
}

/** Returns what a member still has to do before it may vote, as in "waiting for it to …", or null if it is ready. */
function missingStep({ name }: Member, report: ReadinessReport | null, commitIndex: number): string | null {
  // A member publishes its name once it runs.
  if (name === "") return "start";
  if (report === null) return "respond at its peer URL";
  if (report.unreached.length > 0) return `reach the peer URL of ${report.unreached.map(memberIdText).join(" and ")}`;
  if (report.appliedIndex < commitIndex) return `catch up: applied ${report.appliedIndex} of ${commitIndex} entries`;
  // A member that is down now would not recognize a cluster whose new voters had formed another ID.
  return report.lacksLineage === true ? "obtain the ID of the lineage" : null;
}

export class Readiness {
  readonly #options: ReadinessOptions;
  readonly #waiting = new Set<WaitingReport>();

  constructor(options: ReadinessOptions) {
    this.#options = options;
  }

  /** Asks `member` for a report, and passes the result of `missingStep` to `done`. */
  check(member: Member, done: (step: string | null) => void): void {
    const { history, localId, network, raft } = this.#options;
    const index = raft.commitIndex;
    // A cluster whose other members run etcd has no lineage to obtain.
    const waiver = (history?.identity.length ?? 0) === 0 && { lacksLineage: false };
    const conclude = (report: ReadinessReport | null): void =>
      done(missingStep(member, report && { ...report, ...waiver }, index));
    const request = { topic: "readiness", index, voters: this.#votersToReach(member.id) } as const;
    if (member.id === localId) return this.report(request, conclude);
    network.sendRequest(member, request, (response) => {
      if (response === null || "error" in response) return conclude(null);
      if (response.value !== null) return conclude(response.value);
      // etcd makes no report. It serves this request after a linearizable read.
      network.sendRequest(member, { topic: "downgradeEnabled" }, (read) =>
        conclude(read !== null && "value" in read ? { appliedIndex: index, unreached: [] } : null),
      );
    });
  }

  /** Returns the voters that will remain next to member `id`, except those that this member does not hear from. */
  #votersToReach(id: bigint): bigint[] {
    const { localId, network, raft, view } = this.#options;
    // A leader may hear from a follower only through a relay.
    const responding = raft.node.progress().flatMap((follower) => (follower.isActive ? follower.id : []));
    return view.voters
      .filter((voter) => voter.id !== id && voter.replacedBy !== id)
      .map((voter) => voter.id)
      .filter((voter) => voter === localId || responding.includes(voter) || network.activeSince(voter) !== null);
  }

  /** Reports on this member. Until it has caught up, it may not know the voters' URLs, and so contacts none. */
  report({ index, voters }: PeerRpcRequest<"readiness">, done: (report: ReadinessReport) => void): void {
    const resume = (): void => {
      const appliedIndex = this.#options.raft.storedIndex;
      this.#findUnreached(appliedIndex < index ? [] : voters, (unreached) =>
        done({ appliedIndex, unreached, lacksLineage: this.#options.history?.identity.length === 0 }),
      );
    };
    if (this.#options.raft.storedIndex >= index || this.#waiting.size >= waitingReportsMax) resume();
    else this.#waiting.add({ index, deadlineMs: this.#options.nowMs() + catchUpMsMax, resume });
  }

  tick(): void {
    for (const waiting of this.#waiting) {
      if (this.#options.raft.storedIndex < waiting.index && this.#options.nowMs() < waiting.deadlineMs) continue;
      this.#waiting.delete(waiting);
      waiting.resume();
    }
  }

  #findUnreached(ids: readonly bigint[], done: (unreached: bigint[]) => void): void {
    const { clusterId, network, view } = this.#options;
    const unreached = new Set(ids);
    const peers = view.others.filter(({ id }) => unreached.has(id));
    let pending = peers.length;
    if (pending === 0) done([...unreached]);
    for (const peer of peers) {
      network.sendRequest(peer, { topic: "members" }, (response) => {
        if (response !== null && "value" in response && response.value.clusterId === clusterId)
          unreached.delete(peer.id);
        if (--pending === 0) done([...unreached]);
      });
    }
  }
}
