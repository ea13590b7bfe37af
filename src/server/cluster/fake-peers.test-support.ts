/** Other members for tests: what they are asked is kept, and answered by the test. */
import type { Member } from "../../state/membership/index.js";
import type { PeerRpcResponse, PeerRpcCallback, PeerNetwork, PeerRpcRequest, PeerTopic } from "../../peer/index.js";

interface RecordedRequest {
  readonly peer: Member;
  readonly request: PeerRpcRequest;
  readonly respond: (respond: PeerRpcResponse) => void;
}

export class FakePeers implements Pick<PeerNetwork, "activeSince" | "sendRequest"> {
  /** Those that have no answer yet. */
  readonly pending: RecordedRequest[] = [];
  /** Since when others are connected. */
  readonly active = new Map<bigint, number>();
  readonly #onRequest: ((asked: RecordedRequest) => void) | undefined;

  /** `asked` answers at once; without it questions stay in `open`. */
  constructor(onRequest?: (onRequest: RecordedRequest) => void) {
    this.#onRequest = onRequest;
  }

  sendRequest<T extends PeerTopic>(peer: Member, question: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void {
    // The test answers what was asked.
    const recorded = { peer, request: question as PeerRpcRequest, respond: done as (answer: PeerRpcResponse) => void };
    if (this.#onRequest === undefined) this.pending.push(recorded);
    else this.#onRequest(recorded);
  }

  activeSince(id: bigint): number | null {
    return this.active.get(id) ?? null;
  }
}
