/**
 * Defragmentations that calls have asked for: who is told of them, and the answers. They are given here and not by
 * apply, so that who has been answered finds everything as it is after a defragmentation.
 * Thread: main.
 */
import { EtcdError, GrpcCode } from "../../proto/errors/index.js";
import type { ApplyEvent } from "../requests/apply-client.js";
import type { Replies } from "../requests/replies.js";

/** What apply tells of them. */
export type DefragmentEvent = Extract<ApplyEvent, { type: "defragmenting" | "defragmented" }>;

/** Maintenance.DefragmentResponse, which has nothing to tell. */
const emptyResponse = new Uint8Array(0);

type ReplySink = Pick<Replies, "answer" | "error" | "flush">;

/** Hears when a defragmentation begins, and when it has ended. */
export interface DefragmentListener {
  defragmenting(isActive: boolean): void;
}

export class Defragmentations {
  readonly #listeners: DefragmentListener[] = [];
  readonly #replies: ReplySink;

  constructor(replies: ReplySink) {
    this.#replies = replies;
  }

  subscribe(listener: DefragmentListener): void {
    this.#listeners.push(listener);
  }

  onEvent(event: DefragmentEvent): void {
    for (const listener of this.#listeners) listener.defragmenting(event.type === "defragmenting");
    if (event.type === "defragmenting") return;
    const { callId, failure } = event;
    if (failure === null) this.#replies.answer(callId, emptyResponse);
    else this.#replies.error(callId, new EtcdError(GrpcCode.Unknown, failure));
    this.#replies.flush();
  }
}
