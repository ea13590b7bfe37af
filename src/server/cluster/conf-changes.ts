/**
 * Tracks configuration changes from proposal to outcome, and matches each outcome to its caller by the change's ID. The
 * server sets no timeout of its own, and a caller that cancels only stops waiting.
 *
 * Thread: main.
 */
import { EntryBatch, EntryType, type Logger } from "../../platform/base/index.js";
import { ErrProposalDropped, errorOf, type EtcdError, type GrpcCode } from "../../proto/errors/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
import { type ConfChangeType, encodeRaftConfChange } from "../../proto/index.js";
import { none, type RaftNode } from "../../raft/index.js";
import type { ApplyEvent } from "../requests/apply-client.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { RequestIdGenerator } from "../requests/request-id.js";
import type { Requests } from "../requests/requests.js";

/** A configuration change to propose. `context` is the member's JSON encoding, or empty for a plain removal. */
export interface ConfChangeProposal {
  readonly type: ConfChangeType;
  readonly nodeId: bigint;
  readonly context: Uint8Array;
  /**
   * Returns the reason to reject the change, or null. Called just before the change is proposed, because changes queued
   * before it may have altered the membership.
   */
  readonly validate?: () => EtcdError | null;
}

/** The outcome of a change: the resulting members, or an error. */
export type ConfChangeOutcome =
  | { readonly members: readonly Member[]; readonly error: null }
  | { readonly members: null; readonly error: EtcdError };
export type ConfChangeDone = (outcome: ConfChangeOutcome) => void;

/** Stops waiting for an outcome. A change that has already been proposed is not withdrawn. */
export type CancelWait = () => void;

export const noopCancel: CancelWait = () => {};
export const rejected = (error: EtcdError): ConfChangeOutcome => ({ members: null, error });

/** The names of raftpb.ConfChangeType, indexed by value. */
const typeNames = ["ConfChangeAddNode", "ConfChangeRemoveNode", "ConfChangeUpdateNode", "ConfChangeAddLearnerNode"];

interface ConfChangesOptions {
  readonly ids: RequestIdGenerator;
  readonly localId: bigint;
  readonly raft: Pick<RaftLoop, "leader" | "isInstalling"> & {
    readonly node: Pick<RaftNode, "propose" | "hasPendingConfChange">;
  };
  readonly requests: Pick<Requests, "flush">;
  readonly logger: Logger;
}

export class ConfChanges {
  readonly #options: ConfChangesOptions;
  readonly #waiting = new Map<bigint, ConfChangeDone>();
  /** Changes that wait for a leader, or for the previous change to be applied. Each has a waiting caller. */
  readonly #queued = new Map<bigint, { readonly data: Uint8Array; readonly validate: () => EtcdError | null }>();

  constructor(options: ConfChangesOptions) {
    this.#options = options;
  }

  /**
   * Proposes a change, and calls `done` with its outcome once it is applied. Returns a function that cancels the wait.
   */
  propose(change: ConfChangeProposal, done: ConfChangeDone): CancelWait {
    const { requests } = this.#options;
    // Flush the requests batched so far to Raft first, so that request IDs stay in order.
    requests.flush();
    const cancel = this.#propose(change, done);
    requests.flush();
    return cancel;
  }

  #propose({ type, nodeId, context, validate = () => null }: ConfChangeProposal, done: ConfChangeDone): CancelWait {
    const { ids, raft } = this.#options;
    const id = ids.idOf(ids.next());
    // etcd omits zero values here, unlike in bootstrap entries.
    const data = encodeRaftConfChange({
      id,
      type: type === 0 ? undefined : type,
      nodeId,
      context: context.length === 0 ? undefined : context,
    });
    this.#waiting.set(id, done);
    this.#queued.set(id, { data, validate });
    if (raft.leader !== none) this.submitQueued();
    return () => {
      this.#waiting.delete(id);
      this.#queued.delete(id);
    };
  }

  /** Proposes queued changes for as long as Raft accepts them. Call only while a leader is known. */
  submitQueued(): void {
    const { raft, requests } = this.#options;
    for (const [id, { data, validate }] of this.#queued) {
      // The leader would refuse another change, and a follower would not learn of that.
      if (raft.node.hasPendingConfChange) return;
      // The change would be validated against the members from before the snapshot.
      if (raft.isInstalling) return;
      this.#queued.delete(id);
      const error = validate() ?? this.#submit(data);
      requests.flush();
      if (error === null) continue;
      const done = this.#waiting.get(id);
      this.#waiting.delete(id);
      done?.({ members: null, error });
    }
  }

  #submit(data: Uint8Array): EtcdError | null {
    const outcome = this.#options.raft.node.propose(
      EntryBatch.single({ term: 0, index: 0, type: EntryType.ConfChange, data }),
    );
    return outcome === "ok" ? null : new ErrProposalDropped();
  }

  /** Called when the apply thread has applied or rejected a change. */
  applied({ id, rejection, members, changeType, nodeId }: Extract<ApplyEvent, { type: "confChange" }>): void {
    const done = this.#waiting.get(id);
    if (!this.#waiting.delete(id)) return;
    this.#options.logger.info("applied a configuration change through raft", {
      "local-member-id": memberIdText(this.#options.localId),
      "raft-conf-change": typeNames[changeType] ?? String(changeType),
      "raft-conf-change-node-id": memberIdText(nodeId),
    });
    if (rejection === null) done?.({ members, error: null });
    else done?.({ members: null, error: errorOf(rejection.code as GrpcCode, rejection.message) });
  }
}
