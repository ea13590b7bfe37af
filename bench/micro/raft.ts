/**
 * Benchmarks the Raft core alone, without I/O: proposals through three in-memory members on one core, the time to handle
 * a heartbeat, and the longest pause with many entries in flight. Prints one JSON line.
 *
 *   node dist/bench/micro/raft.js [seconds per measurement]
 *
 * On a busy machine, run it under `chrt -f 10` to get meaningful wall-clock results. With 0.4 s per measurement, the
 * kernel's real-time throttling does not set in.
 */
import os from "node:os";
import { PerformanceObserver } from "node:perf_hooks";
import { EntryBatch, fail, SeededPrng, silentLogger } from "../../src/platform/base/index.js";
import { none, RaftNode, type Message, type RaftPorts } from "../../src/raft/index.js";
import { emptyConfState } from "../../src/proto/index.js";

const seed = 81247;
const valueBytes = 256;
const compactEvery = 10_000;
const seconds = Number(process.argv[2] ?? 2);

/**
 * Members that exchange messages through an array. Storage writes complete immediately, after the messages have been
 * sent.
 */
class Cluster {
  readonly nodes: RaftNode[] = [];
  readonly queue: Message[] = [];
  readonly #byId = new Map<bigint, RaftNode>();
  /** The number of the last WAL write. All members share the sequence. */
  #write = 0;

  constructor(count: number) {
    const voters = Array.from({ length: count }, (_, i) => 0x8e9e05c52164694dn + BigInt(i));
    const settings = {
      electionTicks: 10,
      preVote: true,
      appendBytesMax: 1 << 20,
      windowAppendsMax: 512,
      windowBytesMax: Infinity,
      applyingBytesMax: Infinity,
      unappliedBytesMax: Infinity,
      catchUpBytesMax: Infinity,
      catchUpGraceTicks: 0,
      prng: new SeededPrng(seed),
      logger: silentLogger,
    };
    const ports: RaftPorts = {
      write: () => ++this.#write,
      writeSnapshot: () => fail("unexpected snapshot", {}),
      send: (message) => void this.queue.push(message),
      sendWhenDurable: (acknowledgment) => this.queue.push(acknowledgment) > 0,
      hasRoom: () => true,
      sendSnapshot: () => fail("unexpected snapshot", {}),
      readEntries: () => fail("unexpected read", {}),
      canKeepEntries: () => false,
      wantsEntriesAhead: () => false,
      readConfirmed: () => {},
    };
    const recovered = {
      hardState: { term: 0, vote: none, commit: 0 },
      prevIndex: 0,
      prevTerm: 0,
      entries: [],
      appliedIndex: 0,
      confState: { ...emptyConfState, voters },
    };
    for (const id of voters) {
      const node = new RaftNode({ ...settings, id }, ports, recovered);
      this.nodes.push(node);
      this.#byId.set(id, node);
    }
    this.leader.campaign();
    this.settle();
    if (this.leader.role !== "leader") throw new Error("no leader");
  }

  get leader(): RaftNode {
    return this.nodes[0]!;
  }

  /** Completes writes, applies entries and delivers messages until no member has work left. */
  settle(): void {
    for (;;) {
      for (const node of this.nodes) this.#process(node);
      if (this.queue.length === 0) return;
      for (const message of this.queue.splice(0)) {
        const outcome = this.#byId.get(message.to)!.receive(message);
        if (outcome !== "ok") throw new Error(`message: ${outcome}`);
      }
    }
  }

  #process(node: RaftNode): void {
    for (;;) {
      const before = this.#write;
      node.flush();
      if (this.#write === before) break;
      node.durable(this.#write);
    }
    const last = node.takeCommitted(false).at(-1)?.lastIndex;
    if (last === undefined) return;
    node.applied(last);
    if (last - node.log.prevIndex > 2 * compactEvery) node.compact(last - compactEvery);
  }
}

function proposal(count: number): EntryBatch {
  const ends = new Uint32Array(count).map((_, i) => (i + 1) * valueBytes);
  const bytes = new Uint8Array(count * valueBytes).fill(120);
  return new EntryBatch({ term: 0, firstIndex: 0, types: new Uint8Array(count), ends, bytes });
}

interface Throughput {
  /** Entries per second of CPU time, which is largely unaffected by other load on the machine. */
  readonly entriesPerSecond: number;
  /** Entries per second of wall-clock time. Reliable only on an idle machine. */
  readonly wallPerSecond: number;
  readonly roundMsMax: number;
  /**
   * Highest CPU time of a round, for the whole process including the garbage collector's threads. It is an upper bound
   * on a round's pauses on a dedicated machine.
   */
  readonly roundCpuMsMax: number;
}

/** Measures throughput. Each round proposes `inFlight` entries in batches and waits until all are applied. */
function throughput(members: number, batchEntries: number, inFlight: number): Throughput {
  const cluster = new Cluster(members);
  const batch = proposal(batchEntries);
  const round = (): void => {
    for (let i = 0; i < inFlight; i += batchEntries) {
      const result = cluster.leader.propose(batch);
      if (result !== "ok") throw new Error(`proposal: ${result}`);
    }
    cluster.settle();
  };
  for (const warmUp = performance.now(); performance.now() - warmUp < 500;) round();
  const before = cluster.leader.appliedIndex;
  const cpu = process.cpuUsage();
  const start = performance.now();
  let roundMsMax = 0;
  let roundCpuMsMax = 0;
  let roundCpu = process.cpuUsage();
  for (let last = start; last - start < seconds * 1000;) {
    round();
    const now = performance.now();
    roundMsMax = Math.max(roundMsMax, now - last);
    const spent = process.cpuUsage(roundCpu);
    roundCpuMsMax = Math.max(roundCpuMsMax, (spent.user + spent.system) / 1000);
    roundCpu = process.cpuUsage();
    last = now;
  }
  const { user, system } = process.cpuUsage(cpu);
  const entries = cluster.leader.appliedIndex - before;
  const wallPerSecond = Math.round((1000 * entries) / (performance.now() - start));
  const entriesPerSecond = Math.round((1e6 * entries) / (user + system));
  return { entriesPerSecond, wallPerSecond, roundMsMax, roundCpuMsMax };
}

/** Returns the microseconds that a follower needs to handle a heartbeat, including creating the response. */
function heartbeat(): number {
  const cluster = new Cluster(3);
  const follower = cluster.nodes[1]!;
  const { id: to, leader: from, term, commitIndex: commit } = follower;
  const m: Message = { kind: "heartbeat", from, to, term, commit, context: null, replicatedIndex: 0 };
  const rounds = 1000;
  const perRound = 100;
  const times: number[] = [];
  for (let i = 0; i < rounds * 2; i++) {
    const start = performance.now();
    for (let j = 0; j < perRound; j++) {
      follower.receive(m);
      follower.flush();
    }
    times.push((performance.now() - start) / perRound);
    cluster.queue.length = 0;
  }
  const measured = times.slice(rounds).sort((a, b) => a - b);
  return measured[rounds >> 1]! * 1000;
}

/** Returns the longest garbage collection pause since the previous call. */
async function longestPause(): Promise<number> {
  // The observer is notified of pauses in a later event loop iteration.
  for (let i = 0; i < 3; i++) await new Promise((resolve) => setImmediate(resolve));
  const longest = gcPauseMsMax;
  gcPauseMsMax = 0;
  return longest;
}

let gcPauseMsMax = 0;
const observer = new PerformanceObserver((list) => {
  for (const entry of list.getEntries()) gcPauseMsMax = Math.max(gcPauseMsMax, entry.duration);
});
observer.observe({ entryTypes: ["gc"] });

const batched = throughput(3, 100, 1000);
await longestPause();
const deep = throughput(3, 100, 10_000);
const deepPauseMsMax = await longestPause();
const deepSingle = throughput(3, 1, 10_000);
const deepSinglePauseMsMax = await longestPause();
const single = throughput(3, 1, 100);
const alone = throughput(1, 100, 1000);
const result = {
  bench: "raft",
  seed,
  node: process.version,
  cpu: os.cpus()[0]?.model,
  valueBytes,
  members3Batches100PerSecond: batched.entriesPerSecond,
  members3Batches100WallPerSecond: batched.wallPerSecond,
  members3InFlight10000PerSecond: deep.entriesPerSecond,
  members3InFlight10000RoundMsMax: Number(deep.roundMsMax.toFixed(2)),
  members3InFlight10000RoundCpuMsMax: Number(deep.roundCpuMsMax.toFixed(2)),
  members3InFlight10000GcPauseMsMax: Number(deepPauseMsMax.toFixed(2)),
  members3InFlight10000SingleRoundMsMax: Number(deepSingle.roundMsMax.toFixed(2)),
  members3InFlight10000SingleGcPauseMsMax: Number(deepSinglePauseMsMax.toFixed(2)),
  members3Batches1PerSecond: single.entriesPerSecond,
  members3Batches1WallPerSecond: single.wallPerSecond,
  members1Batches100PerSecond: alone.entriesPerSecond,
  heartbeatStepMicroseconds: Number(heartbeat().toFixed(3)),
};
console.log(JSON.stringify(result));
