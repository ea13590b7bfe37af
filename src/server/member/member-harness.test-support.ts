/** Test harness with fake `MemberDependencies`: the test controls the disk, apply thread, network and clock. */
import assert from "node:assert/strict";
import { emptyProgress, type CallsHeader } from "../../apply/index.js";
import { SeededPrng, silentLogger, type EntryBatch } from "../../platform/base/index.js";
import { loadConfig, type Config } from "../../platform/config/index.js";
import type { LoopTimer } from "../../platform/native/index.js";
import type { EtcdError } from "../../proto/errors/index.js";
import type { Member } from "../../state/membership/index.js";
import { NoNetwork } from "../../peer/index.js";
import { type Message, none } from "../../raft/index.js";
import type { WalAppend } from "../../storage/wal/index.js";
import { firstEntries, ReplayedLog } from "../bootstrap/bootstrap.js";
import type { MemberState, MemberDependencies } from "./member-dependencies.js";
import { emptyConfState } from "../../proto/index.js";
import type { LogWriter } from "../raft/wal-writes.js";

function membersOf(count: number): Member[] {
  return Array.from({ length: count }, (_, i) => {
    return { id: BigInt(i + 1), name: `m${i + 1}`, peerURLs: [`http://m${i + 1}:1`], clientURLs: [], isLearner: false };
  });
}

/** A timer that fires only when the test says so. */
class FakeTimer implements LoopTimer {
  callback = (): void => {};
  /** The delay of each `start` so far. */
  readonly delaysMs: number[] = [];
  isRunning = false;

  start(delayMs: number): void {
    this.delaysMs.push(delayMs);
    this.isRunning = true;
  }
  stop(): void {
    this.isRunning = false;
  }
  close(): void {
    this.stop();
  }
  fire(): void {
    assert.ok(this.isRunning, "the timer is not running");
    this.isRunning = false;
    this.callback();
  }
}

/** Dependencies and state for member 1 of a cluster whose bootstrap entries have been applied. */
export class MemberHarness {
  now = 1000;
  readonly progress = emptyProgress();
  readonly appends: WalAppend[] = [];
  /** The messages that have been sent and flushed. */
  readonly sent: Message[] = [];
  readonly #unflushed: Message[] = [];
  readonly commitTimer = new FakeTimer();
  /** In the order in which the member creates them. The second one spaces ReadIndex requests. */
  readonly #unusedTimers = [this.commitTimer, new FakeTimer()];
  readonly sentToApply: { readonly batch: EntryBatch; readonly callIds: readonly number[] }[] = [];
  readonly reads: { readonly header: CallsHeader; readonly length: number }[] = [];
  readonly failed = new Map<number, EtcdError>();
  readonly commitLimits: number[] = [];
  readonly fatals: string[] = [];
  readonly state: MemberState;
  readonly dependencies: MemberDependencies;

  constructor(count: number, options: { readonly flags?: readonly string[]; readonly wal?: LogWriter } = {}) {
    const { config } = loadConfig([...(options.flags ?? [])], {}) as { config: Config };
    const members = membersOf(count);
    const log = new ReplayedLog();
    log.entriesRecord(firstEntries(members));
    log.hardStateRecord({ term: 1, vote: none, commit: count });
    Object.assign(this.progress, { appliedIndex: count, flushedIndex: count });
    this.state = { log, ready: readyOf(members) };
    this.dependencies = {
      config,
      identity: { memberId: 1n, clusterId: 9n },
      wal: options.wal ?? {
        append: (work) => this.appended(work),
        setQuiet: () => {},
        poll: () => {},
        appendSnapshotMark: () => {},
        appendInstall: () => assert.fail("unexpected snapshot"),
        release: () => {},
        read: () => assert.fail("unexpected read"),
      },
      apply: {
        blocked: false,
        revision: 1,
        progress: this.progress,
        entries: (batch, callIds) => void this.sentToApply.push({ batch, callIds: [...callIds] }),
        wake: () => {},
        commitLimit: (index) => void this.commitLimits.push(index),
        install: () => assert.fail("unexpected snapshot"),
        caller: () => {},
        calls: (header, _records, length) => void this.reads.push({ header, length }),
      },
      network: Object.assign(new NoNetwork(silentLogger), {
        send: (message: Message) => void this.#unflushed.push(message),
        flush: () => void this.sent.push(...this.#unflushed.splice(0)),
      }),
      snapshots: {
        open: (_to, done) => queueMicrotask(() => done(new Error("there is no store"))),
        keep: () => assert.fail("unexpected snapshot"),
        drop: () => assert.fail("unexpected snapshot"),
      },
      replies: {
        error: (callId, error) => void this.failed.set(callId, error),
        message: () => {},
        status: () => {},
        flush: () => {},
      },
      logger: silentLogger,
      prng: new SeededPrng(3),
      nowMs: () => this.now,
      createTimer: (callback) => Object.assign(this.#unusedTimers.shift()!, { callback }),
      startMs: 1,
      wallMs: () => this.now,
      fatal: (text) => void this.fatals.push(text),
      unblocked: () => {},
      stateChanged: () => {},
      removed: () => {},
    };
  }

  /** Called for each WAL append. */
  appended(work: WalAppend): void {
    this.appends.push(work);
  }

  /** Marks all entries sent to the apply thread as applied and flushed. */
  applyAll(): void {
    const index = Math.max(this.progress.appliedIndex, this.sentToApply.at(-1)?.batch.lastIndex ?? 0);
    Object.assign(this.progress, { appliedIndex: index, flushedIndex: index });
  }
}

function readyOf(members: readonly Member[]): MemberState["ready"] {
  return {
    type: "ready",
    consistentIndex: members.length,
    term: 1,
    revision: 1,
    compactRevision: -1,
    confState: { ...emptyConfState, voters: members.map(({ id }) => id) },
    members,
    removedMembers: [],
    clusterVersion: "3.7.0",
    downgrade: { enabled: false, targetVersion: "" },
    alarms: [],
    auth: { isEnabled: false, revision: 1 },
    tenants: { settings: [], changedIndex: 0 },
    leases: new Uint8Array(16),
  };
}
