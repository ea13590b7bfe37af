/** Injects a scenario's faults at their scheduled times. */
import { ampleBytes, healthyDisk, healthyTurnMs, type SimulatedMember } from "./member.js";
import { follower, newest, type Fault, type FaultTrigger } from "./scenario.js";
import type { World } from "./world.js";

export class FaultInjector {
  readonly #world: World;
  #ended = false;
  /** Faults that wait for members to apply `count` more ConfChangeV2 entries. */
  readonly #waiting: { count: number; readonly faults: readonly Fault[] }[] = [];
  readonly #armed = new Set<Extract<Fault, { kind: "after" }>>();

  constructor(world: World) {
    this.#world = world;
  }

  schedule(): void {
    const { timeline, scenario } = this.#world;
    for (const fault of scenario.faults) timeline.at(fault.atMs, () => this.#inject(fault));
  }

  /** Stops injecting faults. Pending fault recoveries are skipped too, because the world decides what heals. */
  end(): void {
    this.#ended = true;
  }

  /** Called when a member's Raft has applied a ConfChangeV2. */
  jointChangeApplied(isJoint: boolean): void {
    const { faultCounts } = this.#world;
    for (const waiting of this.#waiting) {
      if (--waiting.count !== 0 || this.#ended) continue;
      if (isJoint) faultCounts.note("fault in a joint configuration");
      this.trigger(waiting.faults);
    }
  }

  occurred(trigger: FaultTrigger): void {
    for (const fault of this.#armed)
      if (fault.trigger === trigger && this.#armed.delete(fault)) this.trigger(fault.faults);
  }

  /** Injects faults whose times count from now. */
  trigger(faults: readonly Fault[]): void {
    for (const fault of faults) this.after(fault.atMs, () => this.#inject(fault));
  }

  #member(i: number): SimulatedMember {
    const { members } = this.#world;
    if (i === newest) return members.at(-1)!;
    if (i >= 0) return members[i % members.length]!.current;
    const leading = this.#world.leader;
    const { voters } = this.#world.checker.confStateAt(Infinity);
    return (i === follower && members.find((each) => each !== leading && voters.includes(each.id))) || leading;
  }

  /** Runs a later step of a fault after `forMs`, unless the faults have ended by then. */
  after(forMs: number, run: () => void): void {
    this.#world.timeline.after(forMs, () => {
      if (!this.#ended) run();
    });
  }

  #inject(fault: Fault): void {
    if (this.#ended) return;
    this.#world.trace?.note("member" in fault ? this.#member(fault.member) : null, "fault", JSON.stringify(fault));
    switch (fault.kind) {
      case "crash":
        if (fault.point === null) this.#member(fault.member).restartAfter(fault.downMs);
        else this.#member(fault.member).pendingCrash = { point: fault.point, count: fault.count, downMs: fault.downMs };
        break;
      case "blackout":
        for (const member of this.#world.members) member.restartAfter(fault.downMs);
        break;
      case "stop":
        this.#member(fault.member).stop(fault.downMs);
        break;
      case "pause":
        this.#pause(fault);
        break;
      case "cut":
        this.#cut(fault);
        break;
      case "congestion":
      case "falseUnreachable":
        this.#disturbConnections(fault);
        break;
      case "falseExit":
        this.#reportFalseExit(fault);
        break;
      case "weather":
        this.#world.network.conditions = fault.weather;
        this.after(fault.forMs, () => (this.#world.network.conditions = this.#world.scenario.weather));
        break;
      case "clockJump":
        this.#jump(fault);
        break;
      case "clockRate":
        this.#member(fault.member).clock.changeRate(this.#world.timeline.now, fault.rate);
        this.#world.faultCounts.note("clock rate changed");
        break;
      case "diverge":
        this.#member(fault.member).hasDiverged = true;
        break;
      case "emptyVolume":
        this.#member(fault.member).emptyVolume(fault.downMs);
        break;
      case "lateChanges":
        this.#world.network.changesHeldUntilMs = this.#world.timeline.now + fault.forMs;
        break;
      case "after":
        this.#armed.add(fault);
        break;
      case "abandon":
      case "drain":
      case "undrain":
      case "defragment":
      case "addMember":
      case "removeMember":
      case "updateMember":
      case "promoteMember":
      case "moveLeader":
        this.#world.operator.run(fault, this.#member(fault.member));
        break;
      case "replaceMember":
        if (fault.triggered !== undefined) this.#waiting.push({ ...fault.triggered });
        this.#world.operator.run(fault, this.#member(fault.member));
        break;
      case "rejoin":
        this.#world.operator.restartRemovedMember();
        break;
      default:
        this.#injectDisk(fault);
    }
  }

  #injectDisk(
    fault: Extract<
      Fault,
      { kind: "slowDisk" | "fullDisk" | "hungDisk" | "failedSync" | "slowApply" | "bitFlip" | "dbFlip" | "misdirect" }
    >,
  ): void {
    const { timeline, diskRandom, faultCounts } = this.#world;
    const member = this.#member(fault.member);
    switch (fault.kind) {
      case "slowDisk":
        Object.assign(member.behavior, { syncMs: fault.syncMs, flushMs: fault.flushMs });
        this.after(fault.forMs, () =>
          Object.assign(member.behavior, { syncMs: healthyDisk.syncMs, flushMs: healthyDisk.flushMs }),
        );
        break;
      case "fullDisk":
        member.availableBytes = fault.bytes;
        member.hasBeenFull = true;
        this.after(fault.forMs, () => (member.availableBytes = ampleBytes));
        break;
      case "hungDisk":
        member.behavior.hungUntil = timeline.now + fault.forMs;
        break;
      case "failedSync":
        member.behavior.failNext = true;
        break;
      case "slowApply":
        member.applyTurnMs = fault.turnMs;
        faultCounts.note("apply slow");
        this.after(fault.forMs, () => (member.applyTurnMs = healthyTurnMs));
        break;
      case "bitFlip":
        member.restartAfter(fault.downMs);
        if (member.bootstrapped && member.disk.flipBit(diskRandom)) faultCounts.note("log bit flipped");
        break;
      case "dbFlip":
        member.restartAfter(fault.downMs);
        if (member.bootstrapped) member.flipBitOfStore(fault.place);
        break;
      case "misdirect":
        member.disk.misdirectNext = true;
        this.after(fault.downMs, () => member.restartAfter(fault.downMs));
        break;
    }
  }

  #pause({ member, forMs, threads }: Extract<Fault, { kind: "pause" }>): void {
    const { process } = this.#member(member);
    if (process === null) return;
    const { faultCounts } = this.#world;
    if (threads !== "apply") {
      process.main.pause(forMs);
      faultCounts.note("main paused");
    }
    if (threads !== "main") {
      process.applier.pause(forMs);
      faultCounts.note("apply paused");
    }
  }

  #reportFalseExit({ member, observers }: Extract<Fault, { kind: "falseExit" }>): void {
    const { netRandom, faultCounts } = this.#world;
    const subject = this.#member(member);
    for (const observer of observers.map((i) => this.#member(i))) {
      const { process } = observer;
      if (observer === subject || process === null || !subject.up) continue;
      faultCounts.note("false exit report");
      process.main.run(netRandom.around(1), () => process.peers.handler?.peerExited(subject.id));
    }
  }

  #disturbConnections(fault: Extract<Fault, { kind: "congestion" | "falseUnreachable" }>): void {
    const { network, timeline } = this.#world;
    const from = this.#member(fault.member);
    for (const to of fault.peers.map((i) => this.#member(i))) {
      if (to === from) continue;
      if (fault.kind === "congestion") network.congest(from, to, fault, timeline.now + fault.forMs);
      else network.reportUnreachable(from, to);
    }
  }

  #cut({ links, forMs }: Extract<Fault, { kind: "cut" }>): void {
    const { network, timeline } = this.#world;
    for (const [i, j] of links) {
      const [from, to] = [this.#member(i), this.#member(j)];
      if (from !== to) network.cut(from, to, timeline.now + forMs);
    }
  }

  #jump({ member, forwardMs, wallMs }: Extract<Fault, { kind: "clockJump" }>): void {
    const { clock } = this.#member(member);
    clock.jump(this.#world.timeline.now, forwardMs);
    clock.wallOffsetMs += wallMs;
    const { faultCounts } = this.#world;
    if (forwardMs > 0) faultCounts.note("clock jumped");
    if (wallMs < 0) faultCounts.note("wall clock set back");
  }
}
