/** The disk port of a process on a simulated host. It takes the same steps as `openStorage` does on real files. */
import { fail } from "node:assert/strict";
import { ApplyThread, type ApplyInit, type BackendEvents } from "../../../src/apply/index.js";
import { silentLogger as logger, type EntryBatch } from "../../../src/platform/base/index.js";
import { Registry } from "../../../src/platform/metrics/index.js";
import { crc32c } from "../../../src/platform/native/index.js";
import {
  ApplyClient,
  applySettings,
  BootstrapError,
  encodeLogMetadata,
  HistoryFile,
  memberPaths,
  pairIdBytes,
  ReplayedLog,
  Start,
  type ApplyWorker,
  type MemberStorage,
  type NewMember,
  type StorageHooks,
} from "../../../src/server/index.js";
import { Wal } from "../../../src/storage/wal/index.js";
import { applyMethods } from "../edge.js";
import { SimulatedMailbox } from "../mailbox.js";
import { healthyDisk } from "../member.js";
import { SimulatedFile } from "../peers.js";
import { addRecordChecksums } from "../record-checksums.js";
import { simulatedWalFactory } from "../simulated-wal.js";
import { markOf, systemError } from "../storage.js";
import type { HostProcess } from "./process.js";
import { Volume } from "./volume.js";

type Opened = Pick<MemberStorage, "wal" | "log" | "apply" | "ready" | "history" | "joined" | "departed">;

const paths = memberPaths("data", "");
const volumeBytes = 2 ** 40;
const flushIntervalMs = 200;
const ignore = (): void => {};

export class HostStorage {
  readonly #process: HostProcess;
  readonly #hooks: StorageHooks;
  readonly #start: Start;

  constructor(process: HostProcess, hooks: StorageHooks) {
    this.#process = process;
    this.#hooks = hooks;
    this.#start = new Start(process.joinPorts);
  }

  get #volume(): Volume {
    return this.#process.host.volume;
  }

  async open(): Promise<MemberStorage> {
    const found = await this.#find();
    const opened = "wal" in found ? found : await this.#create(found);
    const volume = this.#volume;
    const { marks, snapshots } = volume;
    this.#process.observe(opened);
    const usage = { volumeBytes, freeBytes: volumeBytes, reservedBytes: 2 ** 30, walFreeBytes: volumeBytes };
    return {
      ...opened,
      isNew: opened !== found,
      identity: volume.owner!,
      start: this.#start,
      volumes: {
        usage: () => Promise.resolve({ ...usage, reusable: [], isOneVolume: false }),
        reserve: () => Promise.resolve(true),
      },
      volumeSpace: () => Promise.resolve(usage),
      marks: {
        quarantine: { path: "", read: () => null, write: (reason) => this.#process.quarantined(reason) },
        setRemoved: (isRemoved) => (marks.isRemoved = isRemoved),
        setLost: () => (marks.isLost = true),
      },
      peerSnapshots: {
        open: (_to, done) => this.#process.main.run(0, () => done(this.#openStore())),
        keep: async (_message, file) => {
          if (file instanceof SimulatedFile) snapshots.set(file.backend.consistentIndex, file.backend);
        },
        drop: async (index) => void snapshots.delete(index),
        dropUpTo: () => Promise.resolve(),
      },
      clientSnapshots: { start: () => false, writable: ignore, cancel: ignore, stop: () => Promise.resolve() },
      openBackups: () => undefined,
      release: ignore,
    };
  }

  /** Returns the opened data, or the member that is to be created. */
  async #find(): Promise<Opened | NewMember> {
    const { host, config } = this.#process;
    const { owner, marks, files } = this.#volume;
    if (owner === null) return this.#start.withoutData({ kind: "empty", isRejoining: marks.isRejoining });
    if (marks.isLost && !config.rejoinAfterLoss) throw new BootstrapError("the WAL has lost entries");
    const lost = { kind: "lost", memberId: files.has(paths.historyFile) ? owner.memberId : null } as const;
    const found = await (marks.isLost ? this.#start.withoutData(lost) : this.#reopen());
    if ("wal" in found) return found;
    host.volume = new Volume();
    host.volume.marks.isRejoining = marks.isLost;
    return found;
  }

  async #reopen(): Promise<Opened | NewMember> {
    const { config, host, site } = this.#process;
    const { owner, marks } = this.#volume;
    const log = new ReplayedLog();
    const wal = await Wal.open(this.#walOptions, this.#walFactory);
    await wal.replay(log);
    const { client: apply, ready } = await this.#startApply(log);
    const history = this.#historyOf(wal, log, ready.consistentIndex);
    const written = [...log.batches];
    const force = async (batches: readonly EntryBatch[]): Promise<void> => {
      site.forced(host, written, log);
      await wal.write((token) => wal.append({ batches, hardState: log.hardState, token }));
      marks.forcedAt = host.url;
    };
    const data = { ...owner!, history, wasForced: marks.forcedAt === host.url, isDismissed: marks.isRemoved };
    const outcome = await this.#start.withData({ log, ready, learnersMax: config.maxLearners }, data, force);
    if (!config.forceNewCluster) marks.forcedAt = "";
    if (!("replaces" in outcome)) return { wal, log, apply, ready, history, ...outcome };
    await apply.stop();
    await wal.close();
    return outcome;
  }

  async #create(member: NewMember): Promise<Opened> {
    const { host, site } = this.#process;
    const { founders, joined, memberId, clusterId } = member;
    // This discards what an interrupted creation has left.
    const volume = Object.assign(new Volume(), { marks: host.volume.marks });
    host.volume = volume;
    const log = ReplayedLog.initial(founders);
    const { client: apply, ready } = await this.#startApply(log, member);
    const pairId = Buffer.alloc(pairIdBytes, `${site.random.below(2 ** 30)} `);
    const wal = await Wal.create(this.#walOptions, encodeLogMetadata({ identity: member, pairId }), this.#walFactory);
    await wal.write((token) => wal.append({ batches: log.batches, hardState: log.hardState, token }));
    volume.owner = { memberId, clusterId, installation: site.installation };
    volume.marks.isRejoining = false;
    if (this.#process.config.forceNewCluster) volume.marks.forcedAt = host.url;
    site.created(this.#process);
    const history = this.#historyOf(wal, log, ready.consistentIndex);
    this.#start.created(member, history);
    return { wal, log, apply, ready, history, joined };
  }

  #historyOf({ metadata: walMetadata }: Wal, log: ReplayedLog, index: number): HistoryFile {
    const { files } = this.#volume;
    const read = (path: string): Buffer => files.get(path) ?? fail(systemError("ENOENT"));
    const write = (path: string, content: Uint8Array): Promise<void> =>
      new Promise((resolve) => this.#process.main.run(1, () => resolve(void files.set(path, Buffer.from(content)))));
    return new HistoryFile({ path: paths.historyFile, files: { read, write }, walMetadata, logger }).load(log, index);
  }

  readonly #walOptions = {
    dir: "",
    onFatal: (error: Error) => fail(error),
    onDurable: (token: number): void => this.#hooks.durable(token),
  };

  get #walFactory(): ReturnType<typeof simulatedWalFactory> {
    const { site, main, background: writer } = this.#process;
    const { timeline, random } = site;
    const unobserved = {
      faultPoint: ignore,
      synced: ignore,
      noteFault: ignore,
      released: ignore,
      readsReleased: ignore,
    };
    const { disk } = this.#volume;
    return simulatedWalFactory({
      disk,
      behavior: { ...healthyDisk },
      timeline,
      random,
      writer,
      owner: main,
      ...unobserved,
    });
  }

  #openStore(): Parameters<Parameters<MemberStorage["peerSnapshots"]["open"]>[1]>[0] {
    const file = this.#volume.backend.crashed();
    if (file.consistentIndex === 0) return new Error("the store is empty");
    const snapshot = { ...markOf(file), data: new Uint8Array(0) };
    return { snapshot, size: 0, bytes: new SimulatedFile(file), drop: ignore };
  }

  #startApply(
    { mark }: ReplayedLog,
    { memberId, clusterId } = this.#volume.owner! as Omit<NewMember, "founders" | "joined">,
  ) {
    const { config, clock } = this.#process;
    const places = { backendPath: "", snapshotDir: "", methods: applyMethods };
    const init = { ...applySettings(config), memberId, clusterId, ...places, mark, verifies: true };
    const listener = { ...this.#hooks, fatal: (message: string) => fail(message) };
    return ApplyClient.start(init, listener, { worker: this.#worker(), clock, logger });
  }

  /** Runs the real apply thread on the volume's backend. */
  #worker(): ApplyWorker {
    const { site, main, background, clock, failed } = this.#process;
    const { backend } = this.#volume;
    const [toApply, toMain] = [background, main].map((thread) => new SimulatedMailbox(thread, site.random));
    let thread: ApplyThread | null = null;
    toApply!.onWake(() => thread?.runNow());
    const openBackend = (events: BackendEvents): typeof backend => {
      addRecordChecksums(backend);
      let reportedIndex = backend.flushedIndex;
      clock.every(flushIntervalMs, () => {
        backend.flushNow();
        const { flushedIndex } = backend;
        if (flushedIndex > reportedIndex)
          events.onCommit({ changes: 1, bytes: 1, seconds: 0, writeSeconds: 0, flushedIndex });
        reportedIndex = flushedIndex;
      });
      return backend;
    };
    const start = async (init: ApplyInit, { message }: Parameters<ApplyWorker["start"]>[1]): Promise<void> => {
      thread = await ApplyThread.start(init, {
        post: (posted) => main.run(0.05, () => message(posted)),
        fromMain: toApply!,
        toMain: toMain!,
        reply: ignore,
        crc32c,
        schedule: (run) => background.run(0.05, run),
        sleep: (delayMs) => new Promise((resolve) => background.run(delayMs, resolve)),
        after: (delayMs, run) => background.run(Math.max(1, delayMs), run),
        prng: site.random.prng,
        clock: { now: clock.nowMs },
        registry: new Registry(),
        logger,
        openBackend,
        checkpointFile: {
          hasSpaceFor: () => Promise.resolve(false),
          create: () => fail(),
          open: () => null,
          remove: ignore,
        },
      });
      thread.wake();
    };
    return {
      toApply: toApply!,
      toMain: toMain!,
      start: (init, listener) => void start({ ...init, toApply: 0, toMain: 0 }, listener).catch(failed),
      postMessage: (posted) => {
        if (posted.type !== "logLevel" && posted.type !== "profile")
          background.run(0, () => void thread?.handle(posted).catch(failed));
      },
      close: ignore,
    };
  }
}
