/**
 * Completes a rejoin, or a replacement in place, whose proposer has failed between the removal and the addition. The
 * removed member could not ask again, because peers accept that request only from the URLs of a member. The removal
 * therefore names the successor, and any leader adds it, unless the membership has changed since.
 *
 * Thread: main.
 */
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import { ConfChangeType, encodeRaftConfChange } from "../../proto/index.js";
import type { RaftNode } from "../../raft/index.js";
import { formatContext, validateConfChange, type ConfChange } from "../../state/membership/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import type { ClusterView } from "./cluster-view.js";
import type { Replacements } from "./replacements.js";

/** Election timeouts that the proposer gets to add the successor itself, and that pass between two attempts. */
const graceTimeouts = 3;

interface VacancyOptions {
  readonly view: Pick<ClusterView, "members" | "removed">;
  readonly raft: Pick<RaftLoop, "isLeader" | "isInstalling"> & { readonly node: Pick<RaftNode, "propose"> };
  readonly requests: Pick<Requests, "flush">;
  readonly replacements: Pick<Replacements, "learnersMax">;
  readonly electionMs: number;
  readonly nowMs: () => number;
}

export class Vacancy {
  readonly #options: VacancyOptions;
  /** The context of the last change, if that was a removal which names a successor. */
  #context: ConfChange["context"] = null;
  #sinceMs = 0;

  constructor(options: VacancyOptions) {
    this.#options = options;
  }

  /** Called with the last change that has been applied, or with null if a snapshot hides it. */
  changed(change: Pick<ConfChange, "nodeId" | "context"> | null): void {
    this.#context = change !== null && change.context?.replaces === change.nodeId ? change.context : null;
    this.#sinceMs = this.#options.nowMs();
  }

  tick(): void {
    const { view, raft, requests, replacements, electionMs, nowMs } = this.#options;
    if (this.#context === null || !raft.isLeader || raft.isInstalling) return;
    if (nowMs() - this.#sinceMs < graceTimeouts * electionMs) return;
    this.#sinceMs = nowMs();
    const { member } = this.#context;
    // An etcd member may have returned since the removal, and would reject the limit that was chosen then.
    const maxLearners = replacements.learnersMax;
    const addition = { id: 0n, type: ConfChangeType.AddLearnerNode, nodeId: member.id };
    if (validateConfChange(view, { ...addition, context: { ...this.#context, maxLearners } }, maxLearners) !== null)
      return;
    const data = encodeRaftConfChange({ ...addition, context: formatContext(member, { maxLearners }) });
    // Raft refuses this while another change is pending.
    raft.node.propose(EntryBatch.single({ term: 0, index: 0, type: EntryType.ConfChange, data }));
    requests.flush();
  }
}
