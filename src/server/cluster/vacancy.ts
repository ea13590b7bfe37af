/**
 * Completes a rejoin, or a replacement in place, whose addition has not followed its removal: the proposer has failed, or
 * the proposal was lost. The removed member could not ask again, because peers accept that request only from the URLs of
 * a member. The removal therefore names the successor, and any leader adds it, unless the membership has changed since
 * for any other reason. Several members may be rejoining at once.
 *
 * Thread: main.
 */
import { EntryBatch, EntryType } from "../../platform/base/index.js";
import { ConfChangeType, encodeRaftConfChange } from "../../proto/index.js";
import type { RaftNode } from "../../raft/index.js";
import { formatContext, validateConfChange } from "../../state/membership/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import type { ClusterView } from "./cluster-view.js";
import type { Replacements } from "./replacements.js";

/** Election timeouts that the proposer gets to add the successor itself, and that pass between two attempts. */
const graceTimeouts = 3;

interface VacancyOptions {
  readonly view: Pick<ClusterView, "members" | "removed" | "lastChange" | "vacancies">;
  readonly raft: Pick<RaftLoop, "isLeader" | "isInstalling"> & { readonly node: Pick<RaftNode, "propose"> };
  readonly requests: Pick<Requests, "flush">;
  readonly replacements: Pick<Replacements, "learnersMax">;
  readonly electionMs: number;
  readonly nowMs: () => number;
}

export class Vacancy {
  readonly #options: VacancyOptions;
  /** The last change that a tick has seen. */
  #change: ClusterView["lastChange"] = null;
  #sinceMs = 0;

  constructor(options: VacancyOptions) {
    this.#options = options;
  }

  tick(): void {
    const { view, raft, requests, replacements, electionMs, nowMs } = this.#options;
    if (view.lastChange !== this.#change) this.#sinceMs = nowMs();
    this.#change = view.lastChange;
    if (view.vacancies.length === 0 || !raft.isLeader || raft.isInstalling) return;
    if (nowMs() - this.#sinceMs < graceTimeouts * electionMs) return;
    this.#sinceMs = nowMs();
    // An etcd member may have returned since the removal, and would reject the limit that was chosen then.
    const maxLearners = replacements.learnersMax;
    const additions = view.vacancies.map((context) => ({
      id: 0n,
      type: ConfChangeType.AddLearnerNode,
      nodeId: context.member.id,
      context: { ...context, maxLearners },
    }));
    // A successor that has been added, or even removed again, is not valid.
    const addition = additions.find((each) => validateConfChange(view, each, maxLearners) === null);
    if (addition === undefined) return;
    const { member, replaces } = addition.context;
    // If the removed member was itself to replace another, its successor continues that replacement.
    const extensions = { ...(view.members.has(replaces!) && { replaces: replaces! }), maxLearners };
    const data = encodeRaftConfChange({ ...addition, context: formatContext(member, extensions) });
    // Raft refuses this while another change is pending.
    raft.node.propose(EntryBatch.single({ term: 0, index: 0, type: EntryType.ConfChange, data }));
    requests.flush();
  }
}
