/**
 * Notifies listeners of defragmentations and responds to the clients that requested them. The main thread responds
 * instead of the apply thread, so that all listeners have seen the end of a defragmentation before the client does.
 *
 * Thread: main.
 */
import { EtcdError, GrpcCode } from "../../proto/errors/index.js";
import type { ApplyClient, ApplyEvent } from "../requests/apply-client.js";
import type { Replies } from "../requests/replies.js";
import type { CopyPace } from "../../storage/backend/index.js";

/** Defragmentation events from the apply thread. */
export type DefragmentEvent = Extract<ApplyEvent, { type: "defragmenting" | "defragmented" }>;

/** An empty Maintenance.DefragmentResponse. */
const emptyResponse = new Uint8Array(0);

type ReplySink = Pick<Replies, "respond" | "error" | "flush">;

/** Notified when a defragmentation starts and when it ends. */
export interface DefragmentListener {
  defragmenting(isActive: boolean): void;
}

export class Defragmentations {
  isActive = false;
  readonly #listeners: DefragmentListener[] = [];
  readonly #replies: ReplySink;
  #internalDone: ((failure: string | null) => void) | null = null;

  constructor(replies: ReplySink) {
    this.#replies = replies;
  }

  subscribe(listener: DefragmentListener): void {
    this.#listeners.push(listener);
  }

  /** Defragments on the member's own behalf, one at a time. Resolves with the reason for a failure, or null. */
  runInternal(apply: Pick<ApplyClient, "defragment">, pace: CopyPace): Promise<string | null> {
    return new Promise((resolve) => {
      this.#internalDone = resolve;
      apply.defragment(pace);
    });
  }

  onEvent(event: DefragmentEvent): void {
    this.isActive = event.type === "defragmenting";
    for (const listener of this.#listeners) listener.defragmenting(this.isActive);
    if (event.type === "defragmenting") return;
    const { callId, failure } = event;
    if (callId === 0) return this.#internalDone?.(failure);
    if (failure === null) this.#replies.respond(callId, emptyResponse);
    else this.#replies.error(callId, new EtcdError(GrpcCode.Unknown, failure));
    this.#replies.flush();
  }
}
