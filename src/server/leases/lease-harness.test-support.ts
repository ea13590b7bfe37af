/** Test harness: a `LeaseKeeper` with a fake apply thread, fake peers and a manual clock. */
import assert from "node:assert/strict";
import { copyOf, SeededPrng } from "../../platform/base/index.js";
import type { Member } from "../../state/membership/index.js";
import { callHeaderBytes, CallBatchReader } from "../../platform/native/index.js";
import { decodeLeaseCheckpointRequest, decodeLeaseKeepAliveResponse } from "../../proto/index.js";
import type { BarrierDone } from "../requests/barriers.js";
import { LeaderCalls } from "../requests/leader-calls.js";
import { FakePeers } from "../cluster/fake-peers.test-support.js";
import { none } from "../../raft/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import { ApplyCalls } from "../requests/apply-calls.js";
import { LeaseKeeper } from "./lease-keeper.js";
import { PeerLeases } from "./peer-leases.js";

interface Call {
  readonly callId: number;
  readonly minAppliedIndex: number;
  readonly op: number;
  readonly id: number;
  readonly number: number;
}

export class LeaseHarness {
  now = 1000;
  isLeader = true;
  isTransferring = false;
  commit = 7;
  last = 7;
  applied = 7;
  readonly proposed: Uint8Array[] = [];
  /** Proposed lease checkpoints as [lease ID, remaining TTL]. */
  readonly checkpoints: [number, number][] = [];
  readonly calls: Call[] = [];
  /** Descriptions of the responses on keepalive streams. */
  readonly renewals: string[] = [];
  /** Calls that were submitted as linearizable reads. */
  readonly linearizableCalls: Call[] = [];
  readonly failed: { callId: number; text: string }[] = [];
  /**
   * Run once when the `LeaseKeeper` next polls the apply thread, to simulate lease events that have been sent but not
   * yet read.
   */
  onNextPoll: (() => void) | null = null;
  /** The leader known to this member when it is not the leader itself. */
  leader: Member | undefined = undefined;
  readonly barriers: BarrierDone[] = [];
  /**
   * If true, requests to have a quorum confirm this member's leadership stay pending until the test completes them.
   * Otherwise they succeed at once.
   */
  isPartitioned = false;
  readonly confirmations: ((isConfirmed: boolean, startMs?: number) => void)[] = [];
  /** Renewals and TTL requests that were forwarded to the leader. */
  readonly network = new FakePeers();
  /** Called when the `LeaseKeeper` notifies its listeners that waiting lease requests should be retried. */
  onLeasesChanged: () => void = () => {};
  readonly #raft = this.#createRaftView();
  readonly #applyCalls = new ApplyCalls({
    raft: Object.assign(this.#createRaftView(), { noteApplyCall: () => {} }),
    apply: {
      blocked: false,
      calls: ({ minAppliedIndex }, records, length) => this.#recordCalls(this.calls, minAppliedIndex, records, length),
    },
    nowMs: () => this.now,
  });
  readonly leaderCalls = new LeaderCalls({
    nowMs: () => this.now,
    timeoutMs: 7000,
    raft: this.#raft,
    view: { members: new Map([[peer.id, peer]]) },
  });
  readonly keeper: LeaseKeeper;
  readonly peers: PeerLeases;

  constructor({ renewsFast = true, checkpointIntervalMs = 300_000 } = {}) {
    this.keeper = this.#createKeeper(renewsFast, checkpointIntervalMs);
    this.peers = new PeerLeases({
      leases: this.keeper,
      raft: this.#raft,
      requests: { calls: this.#applyCalls },
    });
    this.keeper.subscribe({ leasesChanged: () => this.onLeasesChanged() });
    this.becomeLeader();
    this.keeper.tick();
  }

  #createKeeper(renewsFast: boolean, checkpointIntervalMs: number): LeaseKeeper {
    return new LeaseKeeper({
      nowMs: () => this.now,
      prng: new SeededPrng(1),
      config: { heartbeatInterval: 100, electionTimeout: 1000 },
      checkpointIntervalMs,
      renewsFast,
      raft: this.#raft,
      pauses: { isLeaderInDoubt: false },
      leaderCalls: this.leaderCalls,
      network: this.network,
      identity: { clusterId: 9n, memberId: 1n },
      barriers: {
        linearizable: (done) => void this.barriers.push(done),
        applied: (done) => void this.barriers.push(done),
      },
      requests: {
        calls: this.#applyCalls,
        readLinearizable: (record, _start, length) => this.#recordCalls(this.linearizableCalls, -1, record, length),
        confirmLeadership: (done) => {
          const { now } = this;
          this.confirmations.push((isConfirmed, startMs = now) => done(isConfirmed, startMs));
          if (!this.isPartitioned) done(true, now);
        },
        enqueueInternal: (field, message) => {
          assert.equal(field, 9);
          this.proposed.push(copyOf(message));
        },
        proposeInternal: (field, message) => {
          assert.equal(field, 11);
          for (const { ID, remainingTTL } of decodeLeaseCheckpointRequest(message).checkpoints)
            this.checkpoints.push([Number(ID), remainingTTL]);
        },
        flush: () => {},
      },
      apply: {
        revision: 42,
        poll: () => {
          this.onNextPoll?.();
          this.onNextPoll = null;
        },
      },
      replies: {
        error: (callId, error) => void this.failed.push({ callId, text: error.message }),
        message: (callId, message) => {
          const { header, ID, TTL } = decodeLeaseKeepAliveResponse(message);
          this.renewals.push(`call ${callId}: lease ${ID} for ${TTL} s at revision ${header?.revision}`);
        },
        status: (callId, code) => void this.renewals.push(`call ${callId}: status ${code}`),
        flush: () => {},
      },
    });
  }

  /** Returns a live view of this harness's fields as Raft state. */
  #createRaftView(): Pick<RaftLoop, "commitIndex" | "isLeader" | "isTransferring" | "lastIndex" | "leader" | "term"> {
    return Object.defineProperties({} as RaftLoop, {
      commitIndex: { get: () => this.commit },
      isLeader: { get: () => this.isLeader },
      isTransferring: { get: () => this.isTransferring },
      lastIndex: { get: () => this.last },
      leader: { get: () => this.leader?.id ?? none },
      term: { value: 1 },
    });
  }

  timeToLive(callId: number, low: number, high: number, withKeys: boolean): void {
    this.keeper.timeToLive({ callId, low, high, withKeys });
  }

  /** Sends the queued calls to the fake apply thread, as the main thread does after each batch of client requests. */
  flush(): void {
    this.#applyCalls.flush();
  }

  /**
   * Makes this member the leader, and completes the `LeaseKeeper`'s wait for the entries of previous leaders to be
   * applied.
   */
  becomeLeader(): void {
    this.keeper.leadershipChanged(true);
    assert.equal(this.keeper.keepAlive(1, 0, 0), false);
    this.barriers.pop()!(null);
  }

  /** Delivers one lease event to the `LeaseKeeper`. */
  event(id: number, ttl: number, remainingTtl = 0): void {
    this.keeper.handleEvents(leaseEvent({ applied: this.applied, id, ttl, remainingTtl }), 0);
  }

  /** Advances the clock, ticking every 100 ms. */
  advance(milliseconds: number): void {
    for (let i = 0; i < milliseconds; i += 100) {
      this.now += 100;
      this.leaderCalls.tick();
      this.keeper.tick();
    }
  }

  #recordCalls(calls: Call[], minAppliedIndex: number, records: Uint8Array, length: number): void {
    const reader = new CallBatchReader();
    reader.reset(records, length);
    const view = new DataView(records.buffer);
    while (reader.next()) {
      const at = reader.recordStart + callHeaderBytes;
      calls.push({
        callId: reader.callId,
        minAppliedIndex,
        op: view.getUint32(at, true),
        id: view.getUint32(at + 8, true),
        number: view.getFloat64(at + 16, true),
      });
    }
  }
}

/** Encodes one lease event as the apply thread's LEASES message. */
export function leaseEvent(event: { applied: number; id: number; ttl: number; remainingTtl?: number }): DataView {
  const { applied, id, ttl, remainingTtl = 0 } = event;
  const view = new DataView(new ArrayBuffer(16 + 24));
  view.setUint32(0, 4, true);
  view.setUint32(4, 1, true);
  view.setFloat64(8, applied, true);
  view.setUint32(16, id, true);
  view.setFloat64(24, ttl, true);
  view.setFloat64(32, remainingTtl, true);
  return view;
}

/** A peer that tests can use as the leader. */
export const peer: Member = { id: 9n, name: "b", peerURLs: ["http://b:1"], clientURLs: [], isLearner: false };
