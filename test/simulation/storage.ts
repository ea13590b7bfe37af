/** The disk port of a simulated process: opens the real WAL and apply thread on the member's simulated disk. */
import { fail } from "node:assert/strict";
import type { InstallMark } from "../../src/apply/index.js";
import { silentLogger } from "../../src/platform/base/index.js";
import { ConfChangeType, type SnapshotMark } from "../../src/proto/index.js";
import {
  ApplyClient,
  applySettings,
  encodeLogMetadata,
  HistoryFile,
  LogLossError,
  memberPaths,
  pairIdBytes,
  ReplayedLog,
  restoreFromPeer,
  Start,
  verifyWalMatchesBackend,
  type MemberStorage,
  type OpenSnapshot,
  type SnapshotDownloads,
  type StateFiles,
  type StorageHooks,
} from "../../src/server/index.js";
import { confChangesIn, parseConfState } from "../../src/state/membership/index.js";
import { Bucket, metaKey, smallBuckets, type MemoryBackend } from "../../src/storage/backend/index.js";
import { Wal, type WalHandleFactory, type WalOptions } from "../../src/storage/wal/index.js";
import { SimulatedApplyWorker } from "./apply-worker.js";
import { applyMethods } from "./edge.js";
import { joinPortsOf } from "./join-ports.js";
import { leaseTtlMin } from "./oracle.js";
import { SimulatedFile } from "./peers.js";
import type { MemberProcess } from "./process.js";
import { simulatedWalFactory } from "./simulated-wal.js";
import { backendDigest } from "./state-digest.js";

type Opened = Pick<MemberStorage, "wal" | "log" | "apply" | "ready">;

const paths = memberPaths("data", "");
const volumeBytes = 2 ** 40;
const reserveBytes = 2 ** 30;
const notSimulated = (): never => fail("Maintenance.Snapshot is not simulated");

export class SimulatedStorage {
  readonly worker: SimulatedApplyWorker;
  apply: ApplyClient | null = null;
  /** The last index whose state comes from the backend at startup or from a snapshot, instead of from applied entries. */
  loadedIndex = 0;
  readonly #process: MemberProcess;

  constructor(process: MemberProcess) {
    this.#process = process;
    this.worker = new SimulatedApplyWorker(process);
  }

  async open(hooks: StorageHooks): Promise<MemberStorage> {
    const { member } = this.#process;
    const isNew = !member.bootstrapped;
    const { wal, log, apply, ready } = await (isNew ? this.#create(hooks) : this.#recover(hooks));
    this.apply = apply;
    const history = this.#historyOf(wal, log, ready.consistentIndex);
    const start = await this.#decide({ log, ready, history });
    this.loadedIndex = ready.consistentIndex;
    member.world.checker.reached(member, ready.consistentIndex);
    this.#observe(wal, apply);
    return {
      isNew,
      identity: member.identity,
      start,
      wal,
      log,
      apply,
      ready,
      logBytesMax: member.world.scenario.logBytesMax,
      volumes: this.#volumes,
      volumeSpace: () => Promise.resolve({ volumeBytes, freeBytes: member.availableBytes }),
      history,
      marks: member.marks,
      peerSnapshots: this.#snapshots,
      clientSnapshots: {
        start: notSimulated,
        writable: notSimulated,
        cancel: notSimulated,
        stop: () => Promise.resolve(),
      },
      openBackups: () => undefined,
      release: () => {},
    };
  }

  /** Takes the start decision. The world assigns each member its ID, so it must resume unless it has used that twice. */
  async #decide({ log, ready, history }: Pick<MemberStorage, "log" | "ready" | "history">): Promise<Start> {
    const { member } = this.#process;
    const { identity, config, world, name } = member;
    const start = new Start(joinPortsOf(this.#process));
    const data = { ...identity, history, wasForced: false, isDismissed: false };
    const outcome = await start.withData({ log, ready, learnersMax: config.maxLearners }, data, () => fail("forced"));
    if (!("replaces" in outcome)) return start;
    if (!member.mayKeepId) world.fail("a member with its data resumes", name);
    member.rejoinedAs(outcome.memberId);
    // The process has ended.
    return new Promise(() => {});
  }

  #historyOf(wal: Wal, log: ReplayedLog, index: number): HistoryFile {
    const options = { path: paths.historyFile, files: this.#files, walMetadata: wal.metadata, logger: silentLogger };
    return new HistoryFile(options).load(log, index);
  }

  async #recover(hooks: StorageHooks): Promise<Opened> {
    const { member } = this.#process;
    const log = new ReplayedLog();
    const wal = await Wal.open(this.#walOptions(hooks), this.#walFactory());
    member.recovered();
    await wal.replay(log);
    if (member.recovery === "repair") await this.#repair(wal, log);
    const { client: apply, ready } = await this.#startApply(hooks, log.mark);
    verifyWalMatchesBackend({ paths }, log, ready);
    return { wal, log, apply, ready };
  }

  async #repair(wal: Wal, log: ReplayedLog): Promise<void> {
    const { member, peers: network } = this.#process;
    const common = { config: member.config, identity: member.identity, logger: silentLogger };
    const history = this.#historyOf(wal, log, log.hardState?.commit ?? 0);
    // No peer may ever confirm the history of a member that failed in its first seconds. If this attempt fails too, the
    // operator replaces it.
    if (history.identity.length === 0 && member.world.healed) member.loss = new LogLossError("deleted by the operator");
    await restoreFromPeer({ ...common, network, history, downloads: this.#downloads }, log, wal);
    member.beginRepair();
  }

  readonly #downloads: SnapshotDownloads = {
    has: (index) => this.#process.member.snapshots.has(index),
    fetch: async (source, check) => {
      const file = await this.#process.peers.fetchStore(source.member);
      if (!(file instanceof SimulatedFile)) throw new Error("the download failed");
      const mark = markOf(file.backend);
      check(mark);
      await this.#store(file);
      return mark;
    },
  };

  #store(file: SimulatedFile): Promise<void> {
    const { member, flusher } = this.#process;
    return this.#write(10, () => {
      member.snapshots.set(file.backend.consistentIndex, file.backend);
      member.faultPoint("snapshotStored");
      if (flusher.alive) file.stored(true);
    });
  }

  /** Creates the backend and the WAL, and waits until a founder's bootstrap entries are durable. */
  async #create(hooks: StorageHooks): Promise<Opened> {
    const { member } = this.#process;
    const log = member.joins ? new ReplayedLog() : ReplayedLog.initial(member.world.founders);
    member.wipe();
    const { client: apply, ready } = await this.#startApply(hooks, { index: 0, term: 0 });
    const metadata = encodeLogMetadata({ identity: member.identity, pairId: Buffer.alloc(pairIdBytes, member.name) });
    const wal = await Wal.create(this.#walOptions(hooks), metadata, this.#walFactory());
    if (!member.joins)
      await wal.write((token) => wal.append({ batches: log.batches, hardState: log.hardState, token }));
    member.bootstrapped = true;
    return { wal, log, apply, ready };
  }

  #walOptions(hooks: StorageHooks): WalOptions {
    const onDurable = (token: number): void => hooks.durable(token);
    return { dir: "", onDurable, onFatal: () => this.#process.member.exit("WAL disk failure") };
  }

  #walFactory(): WalHandleFactory {
    const { member, main, walWriter, peers } = this.#process;
    const { disk, behavior, world } = member;
    return simulatedWalFactory({
      disk,
      behavior,
      timeline: world.timeline,
      random: world.diskRandom,
      writer: walWriter,
      owner: main,
      faultPoint: (point) => member.faultPoint(point),
      synced: (token) => peers.walSynced(token),
      noteFault: (what) => world.faultCounts.note(what),
      readsReleased: (index) => world.checker.readsReleased(member, index),
      released: (index) => world.checker.released(member, index, member.backend.flushedIndex),
    });
  }

  #startApply(hooks: StorageHooks, mark: InstallMark): ReturnType<typeof ApplyClient.start> {
    const { member, clock, alarmBoard } = this.#process;
    const init = {
      ...applySettings(member.config),
      ...member.identity,
      backendPath: "",
      snapshotDir: "",
      methods: applyMethods,
      mark,
      alarmBoard,
      // Scenarios scale the election timeout, but not their leases.
      leaseTtlMin,
      verifies: true,
    };
    return ApplyClient.start(
      init,
      { ...hooks, fatal: (message) => fail(message) },
      { worker: this.worker, clock, logger: silentLogger },
    );
  }

  /** Reports what the member writes and applies to the checks. */
  #observe(wal: Wal, apply: ApplyClient): void {
    const { member, edge } = this.#process;
    const { checker, faults } = member.world;
    const [append, appendInstall] = [wal.append.bind(wal), wal.appendInstall.bind(wal)];
    wal.append = (work) => {
      for (const batch of work.batches) checker.appended(member, batch);
      if (work.hardState !== null) checker.hardStateWritten(member, work.hardState);
      for (const { type, context } of confChangesIn(work.batches, Infinity).values()) {
        if (context?.isPromote === true) faults.occurred("promotion proposed");
        if (type === ConfChangeType.RemoveNode) faults.occurred("removal proposed");
      }
      return append(work);
    };
    wal.appendInstall = (mark, hardState, token) => {
      this.loadedIndex = mark.index;
      return appendInstall(mark, hardState, token);
    };
    apply.onEntries = (callIds, batch) => {
      checker.handedToApply(member, batch);
      edge.onEntriesSent(batch, callIds);
    };
  }

  /** Makes a change to the disk after the time of `syncs` syncs, and resolves on the main thread. */
  #write(syncs: number, change: () => void): Promise<void> {
    const { member, main, flusher } = this.#process;
    if (member.availableBytes === 0) return Promise.reject(systemError("ENOSPC"));
    return new Promise((resolve) =>
      flusher.run(syncs * member.behavior.syncMs * (0.5 + member.world.diskRandom.fraction()), () => {
        change();
        main.run(0, resolve);
      }),
    );
  }

  /** The WAL always has room, and the database's reserve is always allocated. */
  readonly #volumes: MemberStorage["volumes"] = {
    usage: () =>
      Promise.resolve({
        volumeBytes,
        freeBytes: Math.max(0, this.#process.member.availableBytes - reserveBytes),
        reservedBytes: Math.min(this.#process.member.availableBytes, reserveBytes),
        reusable: [],
        walFreeBytes: volumeBytes,
        isOneVolume: false,
      }),
    reserve: () => Promise.resolve(true),
  };

  readonly #files: StateFiles = {
    read: (path) => this.#process.member.files.get(path) ?? fail(systemError("ENOENT")),
    write: (path, content) => this.#write(2, () => this.#process.member.files.set(path, Buffer.from(content))),
  };

  readonly #snapshots: MemberStorage["peerSnapshots"] = {
    open: (_to, opened) => this.#process.main.run(0, () => opened(this.#openStore())),
    keep: (_message, file) => (file instanceof SimulatedFile ? this.#store(file) : fail("expected a simulated file")),
    drop: async (index) => void this.#process.member.snapshots.delete(index),
    dropUpTo: async (lastIndex) => {
      const { snapshots } = this.#process.member;
      for (const index of snapshots.keys()) if (index <= lastIndex) snapshots.delete(index);
    },
  };

  /** Opens the backend's durable state. */
  #openStore(): OpenSnapshot | Error {
    const { backend, storeCorruption } = this.#process.member;
    const file = backend.crashed();
    // Building a real snapshot file reads every record, which detects corruption.
    if (storeCorruption !== null) backendDigest(file, smallBuckets);
    if (file.consistentIndex === 0) return new Error("the store is empty");
    const snapshot = { ...markOf(file), data: new Uint8Array(0) };
    return { snapshot, size: 0, bytes: new SimulatedFile(file), drop: () => {} };
  }
}

export function markOf(file: MemoryBackend): SnapshotMark {
  const confState = parseConfState(file.get(Bucket.Meta, metaKey.confState)!);
  return { index: file.consistentIndex, term: file.term, confState };
}

export const systemError = (code: string): Error => Object.assign(new Error(code), { code });
