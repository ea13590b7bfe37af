/**
 * One process of a simulated member: the real `EtcdServer` and `Dispatcher` on simulated ports. It ends with a crash, a
 * graceful shutdown or a fatal error, and the member's disk keeps what it wrote.
 */
import { Dispatcher } from "../../src/api/grpc/index.js";
import { OfflineSwitch, RequestLog } from "../../src/api/index.js";
import { AlarmBoard, silentLogger } from "../../src/platform/base/index.js";
import { Registry } from "../../src/platform/metrics/index.js";
import type { RaftNode } from "../../src/raft/index.js";
import {
  EtcdServer,
  requireAuth,
  Start,
  type MemberClock,
  type MemberCore,
  type MemberPorts,
} from "../../src/server/index.js";
import { SimpleTokens } from "../../src/state/auth/index.js";
import { SimulatedEdge } from "./edge.js";
import { joinPortsOf } from "./join-ports.js";
import type { HostClock, SimulatedMember } from "./member.js";
import { SimulatedPeers } from "./peers.js";
import { RequireLeaderChecker } from "./require-leader.js";
import { SimulatedStorage } from "./storage.js";
import { Thread, type Timeline } from "./timeline.js";

/** Mean duration of a password job. */
const jobMs = 10;

export class MemberProcess {
  readonly member: SimulatedMember;
  readonly startedAt: number;
  readonly main: Thread;
  readonly applier: Thread;
  readonly walWriter: Thread;
  readonly flusher: Thread;
  readonly clock: MemberClock;
  readonly storage: SimulatedStorage;
  readonly alarmBoard = new AlarmBoard().memory;
  readonly edge = new SimulatedEdge(this);
  readonly peers = new SimulatedPeers(this);
  readonly requireLeader = new RequireLeaderChecker(this);
  /** Null until Raft runs. */
  core: MemberCore | null = null;
  /** Null until the member accepts calls. */
  dispatcher: Dispatcher | null = null;
  /** The highest revision in any response that the process has sent to a key-value client. */
  servedRevision = 0;
  readonly #offline = new OfflineSwitch(this.edge, silentLogger);
  #server: EtcdServer | null = null;

  /** Handles an exception on any of the process's threads. */
  readonly failed = (error: unknown): void => this.member.processFailed(this, error);

  constructor(member: SimulatedMember) {
    const { timeline } = member.world;
    this.member = member;
    this.startedAt = timeline.now;
    this.main = new Thread(timeline, this.failed);
    this.applier = new Thread(timeline, this.failed);
    this.walWriter = new Thread(timeline, this.failed);
    this.flusher = new Thread(timeline, this.failed);
    this.clock = clockOf(member.clock, timeline, this.main);
    this.storage = new SimulatedStorage(this);
    (member.recovery === "rejoin" ? this.#rejoin() : this.#start()).catch(this.failed);
  }

  get appliedIndex(): number {
    return this.storage.apply?.progress.appliedIndex ?? 0;
  }
  /**
   * The applied index as known to the main thread, which learns of applied config changes through separate messages.
   */
  get knownAppliedIndex(): number {
    return Math.max(this.appliedIndex, this.storage.worker.confChangedIndex);
  }

  /** Kills the process instantly. */
  kill(): void {
    for (const thread of [this.main, this.applier, this.walWriter, this.flusher]) thread.kill();
    this.edge.close();
    this.member.world.network.onProcessExit(this.member);
  }

  /** Shuts down as on SIGTERM, and resolves when everything is closed. Requires `core` to be set. */
  async stop(): Promise<void> {
    await new Promise<void>((resolve) => this.main.run(0, resolve));
    this.core!.priority.stop();
    this.edge.close();
    await this.#server!.stop();
  }

  async #rejoin(): Promise<void> {
    this.edge.close();
    const { loss, id } = this.member;
    const directory =
      loss === "volume" ? ({ kind: "empty", isRejoining: false } as const) : { kind: "lost" as const, memberId: id };
    this.member.rejoinedAs((await new Start(joinPortsOf(this)).withoutData(directory)).memberId);
  }

  async #start(): Promise<void> {
    const ports = this.#ports();
    const { logger, registry } = ports;
    const server = (this.#server = await EtcdServer.start(ports));
    this.core = server.core;
    this.#startChecks(server.core.raft.node);
    this.member.started();
    void server.core.ready.then(() => (this.member.publishedIndex ??= server.core.commitIndex));
    if (this.member.world.scenario.authenticates === true) await requireAuth(server, "password");
    await server.core.acceptsCalls;
    this.dispatcher = new Dispatcher(server, this.edge, {
      requestLog: new RequestLog({ logger, logsDebug: false, slowAfterMs: Infinity }),
      tracer: null,
      noteUser: null,
      rateLimited: registry.counterVector("etcd_rate_limited_requests_total"),
      stopsOnDefragment: false,
      logger,
      startHttp: () => {},
      handOver: () => {},
    });
    this.#stateChanged();
    this.dispatcher.wake();
  }

  #ports(): MemberPorts {
    const { member, clock } = this;
    const { world, config } = member;
    const job = <T>(result: T): Promise<T> =>
      new Promise((resolve) => this.main.run(world.threadRandom.around(jobMs), () => resolve(result)));
    return {
      config,
      clock,
      prng: world.raftRandom.prng,
      tokens: new SimpleTokens(1000 * config.authTokenTtl, clock.nowMs),
      alarmBoard: this.alarmBoard,
      network: this.peers,
      sendReplies: this.edge.sendReplies,
      openStorage: (hooks) => this.storage.open(hooks),
      jobs: {
        hashPassword: (password) => job(password),
        verifyPassword: (password, hash) => job(Buffer.from(hash).toString() === password),
        close: () => Promise.resolve(),
      },
      registry: new Registry(),
      logger: silentLogger,
      limits: world.scenario.limits,
      leaseCheckpointMs: world.scenario.leaseCheckpointMs ?? 0,
      fatal: (message, { error }) => this.#fatal(`${message}: ${String(error)}`),
      unblocked: () => this.dispatcher?.wake(),
      stateChanged: () => this.#stateChanged(),
      removed: () => member.onRemoved(),
    };
  }

  #fatal(text: string): void {
    const { member } = this;
    if (member.isRightlyRemoved(text)) return member.onRemoved();
    if (member.mayKeepId && text.includes("already been bootstrapped"))
      return this.main.run(0, () => member.exit(text));
    // The caller may be a promise, whose rejection would be reported only after the run.
    this.main.run(0, () => member.world.fail("no fatal errors", `${member.name}: ${text}`));
  }

  #startChecks(node: RaftNode): void {
    const { member } = this;
    const receive = node.receive.bind(node);
    node.receive = (message) => {
      const outcome = receive(message);
      member.world.received(member, message, outcome);
      return outcome;
    };
    this.clock.every(member.config.electionTimeout, () => {
      this.requireLeader.check();
      // The worker passes the samples to the checker.
      void this.storage.apply!.stateSamples();
    });
  }

  #stateChanged(): void {
    const { core, member } = this;
    const { checker, leaseChecks, trace } = member.world;
    if (core === null) return;
    this.#offline.set(core.withdrawal.isOffline);
    this.dispatcher?.stateChanged();
    this.requireLeader.stateChanged();
    // During a group of messages, `core.isLeader` may belong to an earlier term than `core.term`.
    const { role, term } = core.raft.node;
    trace?.leads(member, role === "leader" ? term : 0);
    if (core.isDiverged && !member.world.members.some(({ hasDiverged }) => hasDiverged))
      member.world.fail("no false divergence", member.name);
    if (role !== "leader") return;
    checker.leads(member, term);
    leaseChecks.promoted(member, term, this.appliedIndex);
  }
}

export function clockOf(clock: HostClock, timeline: Timeline, thread: Thread): MemberClock {
  const schedule = (delayMs: number, run: () => void, repeats: boolean): (() => void) => {
    const timer = thread.createTimer(() => {
      if (repeats) timer.start(delayMs);
      run();
    }, clock);
    // Like `setTimeout`, wait for at least a millisecond.
    timer.start(Math.max(1, delayMs));
    return () => timer.close();
  };
  return {
    nowMs: () => clock.monotonicMs(timeline.now),
    wallMs: () => clock.wallMs(timeline.now),
    createTimer: (callback) => thread.createTimer(callback, clock),
    after: (delayMs, run) => schedule(delayMs, run, false),
    every: (intervalMs, run) => schedule(intervalMs, run, true),
    defer: (run) => thread.run(0, run),
  };
}
