/**
 * Completes a replacement that `Reconfiguration.replace` has started. Each step follows from the applied membership, so
 * any leader continues where its predecessor stopped. docs/internals/raft.md explains the steps.
 *
 * etcd and earlier releases cannot apply a ConfChangeV2. The transport rejects them during a replacement, and until the
 * Raft log no longer holds such an entry.
 *
 * Thread: main.
 */
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import { ConfChangeType, encodeRaftConfChange } from "../../proto/index.js";
import { none } from "../../raft/index.js";
import { encodeSwap } from "../../state/membership/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import type { ClusterView } from "./cluster-view.js";

interface ReplacerOptions {
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "requireReplacement">;
  readonly raft: RaftLoop;
  readonly requests: Pick<Requests, "flush">;
  readonly nowMs: () => number;
  readonly electionMs: number;
}

export class Replacer {
  readonly #options: ReplacerOptions;
  /** Index of the last applied ConfChangeV2, or 0. */
  #jointIndex = 0;
  #isSupportRequired = false;
  /** The new member has caught up if it acknowledges `index` by `deadlineMs` (thesis §4.2.1). */
  #round = { index: 0, deadlineMs: Number.NEGATIVE_INFINITY };

  /** `batches` is the Raft log at startup. */
  constructor(options: ReplacerOptions, batches: readonly EntryBatch[]) {
    this.#options = options;
    const { appliedIndex } = options.raft.node;
    for (const { types, firstIndex } of batches) {
      const applied = types.subarray(0, Math.max(0, appliedIndex + 1 - firstIndex));
      const offset = applied.lastIndexOf(EntryType.ConfChangeV2);
      if (offset >= 0) this.#jointIndex = firstIndex + offset;
    }
    this.membersChanged();
  }

  /** Called when the ConfChangeV2 at `index` has been applied. */
  jointChangeApplied(index: number): void {
    const { raft, requests, view } = this.#options;
    this.#jointIndex = index;
    if (!raft.isLeader || view.local?.isLearner !== true) return;
    const voters = raft.node.progress().filter(({ isLearner, isActive }) => !isLearner && isActive);
    const [successor] = voters.toSorted((a, b) => b.match - a.match);
    if (successor !== undefined) raft.node.transferLeadership(successor.id);
    requests.flush();
  }

  /** Updates which peers the transport accepts. */
  membersChanged(): void {
    const { network, raft, view } = this.#options;
    const isInLog = this.#jointIndex > raft.node.log.prevIndex;
    if (isInLog && view.replacement === null) raft.cutUpTo(this.#jointIndex);
    const isRequired = isInLog || view.replacement !== null;
    if (isRequired !== this.#isSupportRequired) network.requireReplacement(isRequired);
    this.#isSupportRequired = isRequired;
  }

  tick(): void {
    if (!this.#isSupportRequired) return;
    this.membersChanged();
    const { raft, requests, view } = this.#options;
    const { replacement } = view;
    if (replacement === null || !raft.isLeader || raft.node.hasPendingConfChange || raft.node.transferee !== none)
      return;
    // A leader that is demoted accepts no proposals, and its attempt to hand over has failed.
    if (view.local?.isLearner === true) raft.node.stepDown();
    else if (replacement.stage === "demoted") {
      const removal = { type: ConfChangeType.RemoveNode, nodeId: replacement.oldId };
      this.#propose(EntryType.ConfChange, encodeRaftConfChange(removal));
    } else if (replacement.stage === "catchingUp" && this.#hasCaughtUp(replacement.newId)) {
      this.#propose(EntryType.ConfChangeV2, encodeSwap(replacement));
    }
    requests.flush();
  }

  /** The leader has a quorum of the old voters. With a responsive new member, it also has one of the new voters. */
  #hasCaughtUp(newId: bigint): boolean {
    const { electionMs, nowMs, raft, view } = this.#options;
    if (nowMs() > this.#round.deadlineMs) this.#round = { index: raft.commitIndex, deadlineMs: nowMs() + electionMs };
    const learner = raft.node.progress().find(({ id }) => id === newId);
    // A member publishes its name once it runs.
    return learner?.isActive === true && learner.match >= this.#round.index && view.members.get(newId)?.name !== "";
  }

  /** A proposal that is refused or lost is repeated at a later tick. */
  #propose(type: EntryType, data: Uint8Array): void {
    this.#options.raft.node.propose(EntryBatch.single({ term: 0, index: 0, type, data }));
  }
}
