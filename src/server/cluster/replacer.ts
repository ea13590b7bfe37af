/**
 * Completes a replacement that `Replacements.start` has started. Each step follows from the applied membership, so
 * any leader continues where its predecessor stopped. docs/internals/raft.md explains the steps.
 *
 * etcd cannot apply a ConfChangeV2. The transport rejects it during a replacement, and until the
 * Raft log no longer holds such an entry.
 *
 * Thread: main.
 */
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import { ConfChangeType, encodeRaftConfChange } from "../../proto/index.js";
import { none } from "../../raft/index.js";
import { encodeSwap, formatPromoteContext, type Replacement } from "../../state/membership/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import type { ClusterView } from "./cluster-view.js";
import type { Readiness } from "./readiness.js";

interface ReplacerOptions {
  readonly view: ClusterView;
  readonly network: Pick<PeerNetwork, "requireReplacement">;
  readonly raft: RaftLoop;
  readonly requests: Pick<Requests, "flush">;
  readonly readiness: Pick<Readiness, "check">;
}

export class Replacer {
  readonly #options: ReplacerOptions;
  /** Index of the last applied ConfChangeV2, or 0. */
  #jointIndex = 0;
  #isSupportRequired = false;
  #isChecking = false;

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
    this.#jointIndex = index;
  }

  /** Updates which peers the transport accepts. */
  membersChanged(): void {
    const { network, raft, view } = this.#options;
    const isInLog = this.#jointIndex > raft.node.compactedIndex;
    if (isInLog && view.replacement === null) raft.cutUpTo(this.#jointIndex);
    const isRequired = isInLog || view.replacement !== null;
    if (isRequired !== this.#isSupportRequired) network.requireReplacement(isRequired);
    this.#isSupportRequired = isRequired;
  }

  tick(): void {
    if (!this.#isSupportRequired) return;
    this.membersChanged();
    const { requests, view } = this.#options;
    const { replacement } = view;
    // A leader that is demoted accepts no proposals. Its successor continues.
    if (replacement === null || !this.#mayPropose || view.local?.isLearner === true) return;
    if (replacement.stage === "demoted") this.#conclude(replacement);
    else if (replacement.stage === "catchingUp") this.#swapIfReady(replacement);
    requests.flush();
  }

  get #mayPropose(): boolean {
    const { isLeader, isInstalling, node } = this.#options.raft;
    return isLeader && !isInstalling && !node.hasPendingConfChange && node.transferee === none;
  }

  /** The leader has a quorum of the old voters. With a new member that is ready, it also has one of the new voters. */
  #swapIfReady(replacement: Replacement): void {
    const { raft, readiness, requests, view } = this.#options;
    const { newId } = replacement;
    const isActive = (): boolean => raft.node.progress().some((each) => each.id === newId && each.isActive);
    if (this.#isChecking || !isActive()) return;
    this.#isChecking = true;
    readiness.check(view.members.get(newId)!, (missingStep) => {
      this.#isChecking = false;
      const isCurrent = view.replacement?.newId === newId && view.replacement.stage === "catchingUp";
      if (missingStep !== null || !isCurrent || !this.#mayPropose || !isActive()) return;
      this.#propose(EntryType.ConfChangeV2, encodeSwap(replacement));
      requests.flush();
    });
  }

  /** Removes the demoted member, or makes it a voter again if its successor has been removed in the meantime. */
  #conclude({ oldId, newId }: Replacement): void {
    const change = this.#options.view.members.has(newId)
      ? { type: ConfChangeType.RemoveNode, nodeId: oldId }
      : { type: ConfChangeType.AddNode, nodeId: oldId, context: formatPromoteContext(oldId) };
    this.#propose(EntryType.ConfChange, encodeRaftConfChange(change));
  }

  /** A proposal that is refused or lost is repeated at a later tick. */
  #propose(type: EntryType, data: Uint8Array): void {
    this.#options.raft.node.propose(EntryBatch.single({ term: 0, index: 0, type, data }));
  }
}
