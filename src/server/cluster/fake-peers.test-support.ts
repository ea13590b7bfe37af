/** Fake peers for tests. They record each peer RPC and let the test respond to it. */
import type { Member } from "../../state/membership/index.js";
import type { PeerRpcResponse, PeerRpcCallback, PeerNetwork, PeerRpcRequest, PeerTopic } from "../../peer/index.js";

interface RecordedRequest {
  readonly peer: Member;
  readonly request: PeerRpcRequest;
  readonly respond: (respond: PeerRpcResponse) => void;
}

export class FakePeers implements Pick<PeerNetwork, "activeSince" | "sendRequest" | "runsEtcdTs"> {
  /** Requests that the test has not responded to yet. */
  readonly pending: RecordedRequest[] = [];
  /** The time since which each peer has been connected, by member ID. */
  readonly active = new Map<bigint, number>();
  /** Whether each peer that has ever connected runs etcd-ts, by member ID. */
  readonly support = new Map<bigint, boolean>();
  readonly #onRequest: ((request: RecordedRequest) => void) | undefined;

  /** `onRequest` handles each request immediately. Without it, requests accumulate in `pending`. */
  constructor(onRequest?: (onRequest: RecordedRequest) => void) {
    this.#onRequest = onRequest;
  }

  sendRequest<T extends PeerTopic>(peer: Member, request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void {
    // The casts are safe as long as the test's response matches the request's topic.
    const recorded = { peer, request: request as PeerRpcRequest, respond: done as (response: PeerRpcResponse) => void };
    if (this.#onRequest === undefined) this.pending.push(recorded);
    else this.#onRequest(recorded);
  }

  runsEtcdTs(id: bigint): boolean | null {
    return this.support.get(id) ?? null;
  }

  activeSince(id: bigint): number | null {
    return this.active.get(id) ?? null;
  }
}
