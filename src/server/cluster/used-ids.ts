/**
 * Lists the member IDs under which a process without data must not start. A member votes before the cluster lists it as
 * started, so entries that are not applied, or not even committed, count too.
 *
 * Thread: main.
 */
import type { RaftNode } from "../../raft/index.js";
import { attributesIn, hasStarted } from "../../state/membership/index.js";
import type { ClusterView } from "./cluster-view.js";

interface UsedIdsOptions {
  readonly view: Pick<ClusterView, "members" | "removed">;
  readonly raft: { readonly node: Pick<RaftNode, "log" | "commitIndex" | "entriesAfter" | "progress"> };
}

export class UsedIds {
  readonly #options: UsedIdsOptions;
  /** The IDs whose attributes have been seen in the Raft log. */
  readonly #published = new Set<bigint>();
  /** The IDs that have acknowledged an entry to this process, in any term in which it was the leader. */
  readonly #acknowledging = new Set<bigint>();
  /** The last committed entry that has been searched for attributes. */
  #searchedIndex = 0;

  constructor(options: UsedIdsOptions) {
    this.#options = options;
  }

  /** Notes the acknowledgments of unstarted members, which Raft forgets when this member stops leading. */
  tick(): void {
    for (const member of this.#options.view.members.values()) if (!hasStarted(member)) return this.#noteAcknowledging();
  }

  list(): bigint[] {
    const { view, raft } = this.#options;
    const { commitIndex } = raft.node;
    for (const batch of raft.node.entriesAfter(this.#searchedIndex))
      for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
        const attributes = attributesIn(batch, index);
        if (attributes !== null) this.#published.add(attributes.id);
      }
    this.#searchedIndex = commitIndex;
    const started = [...view.members.values()].filter(hasStarted);
    this.#noteAcknowledging();
    return [...new Set([...view.removed, ...this.#published, ...this.#acknowledging, ...started.map(({ id }) => id)])];
  }

  #noteAcknowledging(): void {
    const { node } = this.#options.raft;
    const { log } = node;
    // Every founder has the entries of term 1 without receiving them.
    for (const { id, match } of node.progress()) if (log.termAt(match) > 1) this.#acknowledging.add(id);
  }
}
