/**
 * A set of simulated hosts, with the checks that must hold whatever an operator does to them. Unlike `World`, it gives
 * no process an identity: each has only its flags, its volume and the network.
 */
import type { EntryBatch } from "../../../src/platform/base/index.js";
import { loadConfig } from "../../../src/platform/config/index.js";
import { encodePutRequest, RequestField } from "../../../src/proto/index.js";
import type { Message } from "../../../src/raft/index.js";
import type { ReplayedLog } from "../../../src/server/index.js";
import { SimulationFailure } from "../checker.js";
import { Random } from "../random.js";
import { Timeline } from "../timeline.js";
import { HostProcess } from "./process.js";
import { Installation, Volume } from "./volume.js";

/** Delay after which a supervisor restarts a process that has exited. */
const restartMs = 1000;
const writeIntervalMs = 700;
const stepMs = 50;
/** The messages with which a member votes or acknowledges. */
const responseKinds: readonly Message["kind"][] = ["voteResponse", "acknowledgment", "heartbeatResponse"];

export class Host {
  readonly site: Site;
  readonly name: string;
  /** The peer URL that it advertises. */
  url: string;
  /** The command line, except for the name and the URLs. */
  flags: string[] = [];
  volume = new Volume();
  process: HostProcess | null = null;
  /** Whether the supervisor keeps a process running. */
  isEnabled = false;
  /** Whether it responds to peers with only what an etcd member reports. */
  runsEtcd = false;
  /** Until these times, it cannot open streams, and the proposals that it forwards are lost. */
  readonly blockedUntilMs = { dials: 0, proposals: 0 };
  exitReason = "";

  constructor(site: Site, name: string, url: string) {
    this.site = site;
    this.name = name;
    this.url = url;
  }

  start(): void {
    this.isEnabled = true;
    if (this.process !== null) return;
    const own = [`--name=${this.name}`, `--initial-advertise-peer-urls=${this.url}`, "--snapshot-count=1000"];
    const loaded = loadConfig([...own, ...this.flags], {});
    if (loaded.kind === "config") this.process = new HostProcess(this.site, this, loaded.config);
    this.site.note(this, "starts");
  }

  /** Cuts the power. */
  stop(): void {
    this.isEnabled = false;
    this.exit("stopped");
  }

  exit(reason: string): void {
    if (this.process === null) return;
    this.process.kill();
    this.process = null;
    this.exitReason = reason;
    this.volume.disk.crash(this.site.random);
    this.volume.backend = this.volume.backend.crashed();
    this.site.note(this, `exits: ${reason}`);
    this.site.timeline.after(restartMs, () => this.isEnabled && this.start());
  }

  /** Whether it has a leader and would accept calls. */
  get serves(): boolean {
    const core = this.process?.core;
    return this.process?.isReady === true && core?.leader !== 0n && core?.isDiverged === false;
  }
}

export class Site {
  readonly timeline = new Timeline();
  readonly random: Random;
  readonly delayMs: number;
  readonly hosts: Host[] = [];
  /** The host that each peer URL leads to. */
  readonly addresses = new Map<string, Host>();
  /** The cluster that the operator maintains, which takes the clients' writes. */
  installation = new Installation();
  /** A host that runs a copy of a member for a test. */
  copy: Host | null = null;
  /** Called when a peer has accepted a request to rejoin. Returns how long it takes to act on it. */
  rejoinRequested = (): number => 0;
  /** What has happened, for the report of a failure. */
  readonly events: string[] = [];
  #failure: SimulationFailure | null = null;
  readonly #cuts = new Map<string, number>();

  constructor(seed: number) {
    this.random = new Random(seed, 5);
    this.delayMs = this.random.pick([0.2, 2, 20]);
    this.#write();
  }

  addHost(url = `http://n${this.hosts.length + 1}:2380`): Host {
    const host = new Host(this, `n${this.hosts.length + 1}`, url);
    this.hosts.push(host);
    this.addresses.set(url, host);
    return host;
  }

  cut(from: Host, to: Host, forMs: number): void {
    if (from !== to) this.#cuts.set(`${from.name} ${to.name}`, this.timeline.now + forMs);
  }

  isCut(from: Host, to: Host): boolean {
    return this.#cuts.size > 0 && (this.#cuts.get(`${from.name} ${to.name}`) ?? 0) > this.timeline.now;
  }

  heal(): void {
    this.#cuts.clear();
  }

  #write(): void {
    this.timeline.after(writeIntervalMs, () => this.#write());
    const hosts = this.hosts.filter(({ serves, volume }) => serves && volume.owner?.installation === this.installation);
    const process = hosts.length === 0 ? null : this.random.pick(hosts).process;
    const put = encodePutRequest({ key: Buffer.from(`${this.timeline.now}`) });
    process?.main.run(0, () => process.core!.requests.proposeInternal(RequestField.Put, put));
  }

  /** Runs events until `done` returns true, for at most `forMs`. Returns whether it did. */
  async run(forMs: number, done = (): boolean => false, checkEveryMs = stepMs): Promise<boolean> {
    const { timeline } = this;
    for (const endMs = timeline.now + forMs; timeline.now < endMs;) {
      if (done()) return true;
      const untilMs = Math.min(endMs, timeline.now + checkEveryMs);
      while (timeline.nextAt <= untilMs) {
        timeline.step();
        await new Promise((resolve) => process.nextTick(resolve));
        if (this.#failure !== null) throw this.#failure;
      }
      timeline.skipTo(untilMs);
    }
    return done();
  }

  note({ name }: Pick<Host, "name">, text: string): void {
    this.events.push(`${(this.timeline.now / 1000).toFixed(3)} ${name} ${text}`);
  }

  fail(kind: string, detail: string): never {
    throw (this.#failure ??= new SimulationFailure(kind, detail));
  }

  /** Records an exception as the run's failure, unless it has already failed, and returns that failure. */
  failed(error: unknown, where: string): SimulationFailure {
    if (error instanceof SimulationFailure) return (this.#failure ??= error);
    const { message, stack = "" } = error instanceof Error ? error : new Error(String(error));
    return (this.#failure ??= new SimulationFailure(`panic: ${message}`, `${where}: ${stack}`));
  }

  /** Checks that all members of an installation apply the same entries. Any client may have seen an applied one. */
  applied({ name, volume }: Host, batch: EntryBatch): void {
    const { applied } = volume.owner!.installation;
    for (let index = batch.firstIndex; index <= batch.lastIndex && batch.term > 1; index++) {
      const entry = describeEntry(batch, index);
      if ((applied.get(index) ?? entry) !== entry)
        this.fail("no acknowledged write is lost", `${name}, entry ${index}`);
      applied.set(index, entry);
    }
  }

  /** Notes which peers know, from their disks or as the leader, that the ID of a new directory has been used before. */
  created({ host: { volume } }: HostProcess): void {
    const { memberId, installation } = volume.owner!;
    const knowing = this.hosts.filter((host) => !host.runsEtcd && host.volume.owner?.installation === installation);
    const witnesses = knowing.map((host) => host.volume).filter((each) => each.hasHeardOf(memberId));
    const leaders = knowing
      .flatMap(({ process }) => process ?? [])
      .filter((process) => hasAcknowledged(process, memberId));
    const terms = leaders.map(({ core }) => core!.term);
    volume.isImpostorTo = (peer) =>
      witnesses.includes(peer) ||
      leaders.some(
        ({ host, main, core }, i) => host.volume === peer && main.alive && core!.isLeader && core!.term === terms[i],
      );
  }

  delivered({ kind }: Message, from: HostProcess, to: HostProcess): void {
    if (responseKinds.includes(kind) && from.host.volume.isImpostorTo(to.host.volume))
      this.fail(
        "no process acts under an ID whose data it has lost",
        `${from.host.name} sends ${kind} to ${to.host.name}`,
      );
  }

  connected(reader: HostProcess, writer: HostProcess): void {
    if (reader.host === this.copy) this.fail("a copy does not disturb the original", `it dials ${writer.host.name}`);
  }

  toldToStop({ name, volume }: Host): void {
    const { installation, memberId } = volume.owner!;
    if (installation === this.installation && !installation.dismissed.has(memberId))
      this.fail("a member is removed only on request", name);
  }

  /** Checks the Raft log after --force-new-cluster, and makes its member the only one of a new installation. */
  forced(host: Host, written: readonly EntryBatch[], log: ReplayedLog): void {
    const owner = host.volume.owner!;
    const others = this.hosts.filter((each) => each !== host && each.volume.owner?.installation === owner.installation);
    if (host !== this.copy && others.filter(({ serves }) => serves).length > 1)
      this.fail("--force-new-cluster evicts no running majority", host.name);
    const entriesOf = (batches: readonly EntryBatch[]): Map<number, string> =>
      new Map(batches.flatMap((batch) => Array.from(batch.types, (_, i) => entryAt(batch, batch.firstIndex + i))));
    const kept = entriesOf(log.batches);
    for (const [index, entry] of entriesOf(written))
      if (owner.installation.applied.get(index) === entry && kept.get(index) !== entry)
        this.fail("--force-new-cluster keeps every write in the WAL", `${host.name}, entry ${index}`);
    const installation = new Installation();
    host.volume.owner = { ...owner, installation };
    if (host !== this.copy) this.installation = installation;
    this.note(host, "forces a new cluster");
  }
}

const describeEntry = (batch: EntryBatch, index: number): string =>
  `${batch.term} ${Buffer.from(batch.dataOf(index)).toString("latin1")}`;

const entryAt = (batch: EntryBatch, index: number): [number, string] => [index, describeEntry(batch, index)];

export function hasAcknowledged({ core }: HostProcess, id: bigint): boolean {
  const node = core?.raft.node;
  return node?.progress().some((each) => each.id === id && node.log.termAt(each.match) > 1) === true;
}
