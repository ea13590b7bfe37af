/**
 * Serves the lease RPCs that followers forward to this member as their leader. Responds as soon as the `LeaseKeeper`
 * can renew or look up the lease, or with null once this member is no longer the leader.
 *
 * Thread: main. At most `waitingMax` requests wait; further ones get a null response.
 */
import { InternalOp } from "../../apply/index.js";
import type { PeerRpcCallback, PeerRpcRequest } from "../../peer/index.js";
import { highOf, lowOf } from "../../proto/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { ApplyEvent } from "../requests/apply-client.js";
import type { Requests } from "../requests/requests.js";
import type { LeaseKeeper, LeaseListener, LeaseTimes } from "./lease-keeper.js";

const waitingMax = 10_000;

interface PeerLeasesOptions {
  readonly leases: LeaseKeeper;
  readonly raft: Pick<RaftLoop, "commitIndex" | "isLeader">;
  readonly requests: Pick<Requests, "calls">;
}

/** Tries to respond to a request. Returns false if it must be retried later. */
type Attempt = () => boolean;

/** A LeaseTimeToLive request that is waiting for the lease's keys from the apply thread. */
interface KeysRequest {
  readonly times: LeaseTimes;
  readonly keys: Uint8Array[];
  readonly done: PeerRpcCallback<"leaseTimeToLive">;
}

export class PeerLeases implements LeaseListener {
  readonly #options: PeerLeasesOptions;
  #pendingRetries: Attempt[] = [];
  readonly #keysRequests = new Map<number, KeysRequest>();
  #token = 0;

  constructor(options: PeerLeasesOptions) {
    this.#options = options;
    options.leases.subscribe(this);
  }

  renew({ id }: PeerRpcRequest<"renewLease">, done: PeerRpcCallback<"renewLease">): void {
    const { leases } = this.#options;
    // The apply thread may already have acknowledged the lease's revoke.
    leases.pollEvents();
    const arrivedMs = leases.nowMs;
    this.#runOrDefer(done, () => {
      const ttl = leases.renew(lowOf(id), highOf(id), arrivedMs);
      if (ttl !== null) done({ value: ttl === 0 ? null : ttl });
      return ttl !== null;
    });
  }

  timeToLive({ id, withKeys }: PeerRpcRequest<"leaseTimeToLive">, done: PeerRpcCallback<"leaseTimeToLive">): void {
    const { leases } = this.#options;
    this.#runOrDefer(done, () => {
      const times = leases.statusOf(lowOf(id), highOf(id));
      if (times === null) return false;
      if (times === "gone") done({ value: null });
      else if (withKeys) this.#requestKeys(id, { times, keys: [], done });
      else done({ value: statusOf(times, []) });
      return true;
    });
  }

  leasesChanged(): void {
    const waiting = this.#pendingRetries;
    this.#pendingRetries = [];
    for (const attempt of waiting) if (!attempt()) this.#pendingRetries.push(attempt);
  }

  /** Called with each chunk of requested lease keys from the apply thread. */
  handleLeaseKeys({ token, keys, isLast }: Extract<ApplyEvent, { type: "leaseKeys" }>): void {
    const request = this.#keysRequests.get(token)!;
    for (const key of keys) request.keys.push(key);
    if (!isLast) return;
    this.#keysRequests.delete(token);
    request.done({ value: statusOf(request.times, request.keys) });
  }

  #runOrDefer(done: (tryRespond: null) => void, tryRespond: Attempt): void {
    const attempt: Attempt = () => {
      if (this.#options.raft.isLeader) return tryRespond();
      done(null);
      return true;
    };
    if (attempt()) return;
    if (this.#pendingRetries.length < waitingMax) this.#pendingRetries.push(attempt);
    else done(null);
  }

  /** Requests the lease's keys from the apply thread, to be read once the current commit index has been applied. */
  #requestKeys(id: bigint, request: KeysRequest): void {
    const { raft, requests } = this.#options;
    const token = ++this.#token;
    this.#keysRequests.set(token, request);
    requests.calls.add(raft.commitIndex, 0, InternalOp.Keys, 0, lowOf(id), highOf(id), token);
    requests.calls.flush();
  }
}

function statusOf(
  { remainingMs, grantedTtl }: LeaseTimes,
  keys: readonly Uint8Array[],
): {
  readonly ttl: number;
  readonly grantedTtl: number;
  readonly keys: readonly Uint8Array[];
} {
  return { ttl: Math.trunc(remainingMs / 1000), grantedTtl, keys };
}
