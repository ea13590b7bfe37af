/**
 * Configuration changes from their proposal to their outcome: who waits for which, by the change's own ID.
 * They have no limit of the server's own; a caller that gives up only stops waiting (etcd's configure).
 * Thread: main.
 */
import { EntryType, type Logger } from "../../platform/base/index.js";
import { ErrProposalDropped, errorOf, type EtcdError, type GrpcCode } from "../../proto/errors/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
import { type ConfChangeType, encodeRaftConfChange } from "../../proto/index.js";
import { none, type RawNode } from "../../raft/index.js";
import type { ApplyEvent } from "../requests/apply-client.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { RequestIdGenerator } from "../requests/request-id.js";
import type { Requests } from "../requests/requests.js";

/** What a change does; `context` is the JSON that membership makes of it, empty for a removal. */
export interface ConfChangeProposal {
  readonly type: ConfChangeType;
  readonly nodeId: bigint;
  readonly context: Uint8Array;
  /** What is against it now: asked when it has its turn, as others before it may have changed the members. */
  readonly validate?: () => EtcdError | null;
}

/** How a change ended: the members after it, or why not. */
export type ConfChangeOutcome =
  | { readonly members: readonly Member[]; readonly error: null }
  | { readonly members: null; readonly error: EtcdError };
export type ConfChangeDone = (outcome: ConfChangeOutcome) => void;

/** Ends the wait for an outcome; the change itself is not withdrawn. */
export type CancelWait = () => void;

/** raftpb.ConfChangeType's names, by number. */
const typeNames = ["ConfChangeAddNode", "ConfChangeRemoveNode", "ConfChangeUpdateNode", "ConfChangeAddLearnerNode"];

interface ConfChangesOptions {
  readonly ids: RequestIdGenerator;
  readonly localId: bigint;
  readonly raft: Pick<RaftLoop, "leader"> & {
    readonly node: Pick<RawNode, "proposeConfChange" | "hasPendingConfChange">;
  };
  readonly requests: Pick<Requests, "flush">;
  readonly logger: Logger;
}

export class ConfChanges {
  readonly #options: ConfChangesOptions;
  readonly #waiting = new Map<bigint, ConfChangeDone>();
  /** Changes that wait for a leader, or until another one is in force; each has a caller that waits. */
  readonly #queued = new Map<bigint, { readonly data: Uint8Array; readonly validate: () => EtcdError | null }>();

  constructor(options: ConfChangesOptions) {
    this.#options = options;
  }

  /**
   * Takes a change into the log; `done` hears of its outcome once it is applied. Returns what ends the wait for it when
   * the caller gives up.
   */
  propose(change: ConfChangeProposal, done: ConfChangeDone): CancelWait {
    const { requests } = this.#options;
    // What was gathered before goes to Raft first, so that request IDs stay in order.
    requests.flush();
    const cancel = this.#propose(change, done);
    requests.flush();
    return cancel;
  }

  #propose({ type, nodeId, context, validate = () => null }: ConfChangeProposal, done: ConfChangeDone): CancelWait {
    const { ids, raft } = this.#options;
    const id = ids.idOf(ids.next());
    // etcd leaves zeros out here, unlike in bootstrap entries.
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

  /** There is a leader; goes on with what was held as far as Raft takes it. */
  submitQueued(): void {
    const { raft, requests } = this.#options;
    for (const [id, { data, validate }] of this.#queued) {
      // While one is pending, Raft would put an empty entry in the place of another, of which nobody hears.
      if (raft.node.hasPendingConfChange) return;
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
    const outcome = this.#options.raft.node.proposeConfChange(EntryType.ConfChange, data);
    return outcome === "ok" ? null : new ErrProposalDropped();
  }

  /** Apply has judged a change. */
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
