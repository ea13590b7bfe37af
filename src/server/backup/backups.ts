/**
 * The member's side of continuous backup (--backup-to). On the leader it runs the backup job, supplies it with entries
 * and snapshots, and reports its state in the log output and in metrics.
 *
 * Thread: main.
 */
import { EventEmitter, once } from "node:events";
import { MessageChannel, type MessagePort } from "node:worker_threads";
import type { ApplyProgress } from "../../apply/index.js";
import {
  openBackupStore,
  timeText,
  type BackupConflict,
  type BackupFileProblem,
  type BackupState,
  type EntriesPart,
  type EntryDigest,
  type RevisionGap,
} from "../../backup/index.js";
import type { EntryBatch, Logger, Environment } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type {
  BackupRequest,
  FromBackup,
  JobPool,
  OpenedSnapshot,
  OutgoingSnapshot,
  SnapshotClient,
  ToBackup,
} from "../../jobs/index.js";
import { memberIdText } from "../../state/membership/index.js";
import type { Registry, Value } from "../../platform/metrics/index.js";
import { AlarmAction, encodeAlarmRequest, RequestField } from "../../proto/index.js";
import type { ReplayedLog } from "../bootstrap/bootstrap.js";
import type { ApplyReady } from "../requests/apply-client.js";
import type { RaftLoop } from "../raft/raft-loop.js";
import type { Requests } from "../requests/requests.js";
import { CommittedEntries } from "./committed-entries.js";
import { LeaderCheck, type BackupQuery } from "./leader-check.js";
import type { HistoryFile } from "../divergence/history-file.js";
import type { DestinationOptions } from "./store-options.js";

const tickMs = 1000;
/**
 * The backup is reported as late (in the log output and etcd_backup_late) if it lacks an entry that was committed this
 * long ago.
 */
const lateMs = 60_000;
/** The backup is reported as late if its next snapshot is overdue by this much, relative to --backup-interval. */
const snapshotLateMs = 30 * 60_000;
/** Additional time per GiB of database in use. A snapshot counts only once it is stored, which is throttled. */
const snapshotMsPerGiB = 2 * 60_000;
/**
 * Maximum bytes of entries to buffer from the WAL at startup, so that the backup can resume where it stopped before the
 * restart.
 */
const previousBytesMax = 4 << 20;
/** Maximum time that a shutdown waits for the last entries to be stored. */
const stopMsMax = 2000;
/** Maximum time that the backup job waits for a request of its own to commit. */
const commitMsMax = 5000;

/** Maximum number of file names in a log line. */
const loggedFilesMax = 10;

const idle: BackupState = { restorableMs: null, snapshotMs: null, failure: null, conflict: null, gaps: [] };

/** The Raft log and the store's position at startup. */
interface OpenedLog {
  readonly log: ReplayedLog;
  readonly ready: ApplyReady;
}

interface BackupsOptions {
  readonly config: Pick<Config, "backupTo" | "backupInterval" | "backupRetention">;
  readonly environment: Environment;
  readonly destination?: DestinationOptions;
  readonly backlogDir: string;
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly jobs: Pick<JobPool, "backup">;
  readonly snapshots: Pick<SnapshotClient, "openFile">;
  readonly progress: Readonly<ApplyProgress>;
  readonly history: Pick<HistoryFile, "segments">;
  readonly registry: Registry;
  readonly logger: Logger;
}

interface Proposer {
  readonly raft: RaftLoop;
  readonly requests: Pick<Requests, "proposeInternal">;
}

export class Backups {
  readonly #options: BackupsOptions;
  readonly #entries = new CommittedEntries();
  readonly #conflict: Value;
  readonly #gaps: Value;
  readonly #late: Value;
  readonly #restorable: Value;
  readonly #snapshotTimestamp: Value;
  /** Message port to the thread that runs the backup job; null if no job is running. */
  #port: MessagePort | null = null;
  #jobExited: Promise<void> = Promise.resolve();
  /** The snapshot that the running job has opened. */
  #snapshot: { readonly file: OutgoingSnapshot; readonly chunks: AsyncGenerator<Uint8Array, void> } | null = null;
  /** Responds to the running job's request for overflowing entries; null if there is none. */
  #sendOverflow: ((parts: EntriesPart[]) => void) | null = null;
  #state = idle;
  #jobStartedMs = 0;
  #isLate = false;
  #raft: RaftLoop | null = null;
  #requests: Proposer["requests"] | null = null;
  #leaderCheck: LeaderCheck | null = null;
  /**
   * Whether this process has already verified or written the backup's newest snapshot. If so, it does not read the
   * snapshot again when it next becomes leader.
   */
  #isSnapshotChecked = false;
  #timer: NodeJS.Timeout | undefined;
  readonly #events = new EventEmitter<{ progress: [] }>();

  /** Throws `BackupError` if the backup location is invalid. */
  constructor(options: BackupsOptions, storage: OpenedLog) {
    this.#options = options;
    openBackupStore(options.config.backupTo, options);
    const { registry } = options;
    this.#conflict = registry.gauge("etcd_backup_conflict");
    this.#gaps = registry.gauge("etcd_backup_gaps");
    this.#late = registry.gauge("etcd_backup_late");
    this.#restorable = registry.gauge("etcd_backup_restorable_timestamp_seconds");
    this.#snapshotTimestamp = registry.gauge("etcd_backup_snapshot_timestamp_seconds");
    this.#bufferPreviousEntries(storage);
  }

  start({ raft, requests }: Proposer, query: BackupQuery): void {
    const { config, destination, logger } = this.#options;
    logger.info("continuous backup is enabled", {
      "backup-to": config.backupTo,
      encrypted: (destination?.keys?.length ?? 0) > 0,
    });
    this.#leaderCheck = new LeaderCheck(query, logger);
    this.#raft = raft;
    this.#requests = requests;
    this.#timer = setInterval(() => this.#tick(), tickMs);
  }

  /** Buffers the newest Raft entries that were applied before this process started, in case the backup lacks them. */
  #bufferPreviousEntries({ log, ready: { consistentIndex, revision } }: OpenedLog): void {
    const applied = log.batches.filter(({ firstIndex }) => firstIndex <= consistentIndex);
    let bytes = 0;
    const first = applied.findLastIndex((batch) => (bytes += batch.bytes.length) > previousBytesMax);
    for (const batch of applied.slice(first + 1))
      this.#entries.add(batch.slice(batch.firstIndex, Math.min(batch.lastIndex, consistentIndex)), Date.now());
    this.#entries.applied({ appliedIndex: consistentIndex, revision }, performance.now());
  }

  /** Called with each batch of committed Raft entries that is sent to the apply thread. */
  committed(batch: EntryBatch): void {
    this.#entries.add(batch, Date.now());
  }

  /** Called when the apply thread reports progress. */
  applied(): void {
    this.#entries.applied(this.#options.progress, performance.now());
    this.#checkOverflow();
    this.#events.emit("progress");
  }

  #checkOverflow(): void {
    if (this.#sendOverflow === null || !this.#entries.isOverflowing) return;
    this.#sendOverflow(this.#entries.takeOverflow());
    this.#sendOverflow = null;
  }

  /** Whether this member is the leader and has applied everything from earlier terms. */
  get #isCaughtUpLeader(): boolean {
    const raft = this.#raft!;
    return raft.isLeader && raft.node.log.termAt(this.#options.progress.appliedIndex) === raft.term;
  }

  #tick(): void {
    const isLeader = this.#isCaughtUpLeader;
    if (isLeader && this.#port === null) this.#startJob();
    if (!isLeader) this.#requestStop();
    this.#leaderCheck!.tick(this.#raft!.isLeader ? 0n : this.#raft!.leader);
    this.#report(isLeader);
  }

  #startJob(): void {
    const { config, environment, memberId, clusterId, jobs, logger } = this.#options;
    const { port1, port2 } = new MessageChannel();
    this.#port = port1;
    this.#state = idle;
    this.#jobStartedMs = Date.now();
    port1.on("message", (message: FromBackup) => this.#onMessage(message, port1));
    const init = {
      location: config.backupTo,
      environment: { ...environment },
      destination: this.#options.destination,
      backlogDir: this.#options.backlogDir,
      member: memberIdText(memberId),
      cluster: memberIdText(clusterId),
      intervalMs: config.backupInterval,
      retentionMs: config.backupRetention,
      checksSnapshot: !this.#isSnapshotChecked,
    };
    this.#jobExited = jobs
      .backup(init, port2)
      .catch((error: Error) => logger.warn("backup thread failed", { error: error.message }))
      .then(() => {
        port1.close();
        this.#port = this.#sendOverflow = null;
        this.#entries.retainFrom(Infinity);
        this.#dropSnapshot();
      });
  }

  #requestStop(): void {
    this.#port?.postMessage({ type: "stop" } satisfies ToBackup);
  }

  /** `port` is that of the sender, which may have exited and been replaced by the time a response is ready. */
  #onMessage(message: FromBackup, port: MessagePort): void {
    if (message.type === "state") return this.#stateChanged(message.state);
    if (message.type === "corruption") return this.#logCorruption(message.problem);
    if (message.type === "checked") return void (this.#isSnapshotChecked = true);
    if (message.type === "retain") return this.#entries.retainFrom(message.index);
    if (message.type === "discarded") return this.#logDiscard(message.reason);
    const { id, request } = message;
    this.#handleRequest(request, port).then(
      (value) => port.postMessage({ type: "response", id, value } satisfies ToBackup, buffersOf(value)),
      (error: Error) => port.postMessage({ type: "error", id, error: error.message } satisfies ToBackup),
    );
  }

  async #handleRequest(request: BackupRequest, port: MessagePort): Promise<unknown> {
    switch (request.type) {
      case "entries":
        return this.#entries.from(request.index);
      case "overflow":
        return new Promise((resolve) => {
          this.#sendOverflow = resolve;
          this.#checkOverflow();
        });
      case "lineage":
        return this.#options.history.segments;
      case "lastRequest":
        return this.#entries.lastRequestAt(request.index);
      case "noOp":
        return this.#proposeNoOp();
      case "snapshot":
        return this.#openSnapshot(port);
      case "chunk":
        return (await this.#snapshot!.chunks.next()).value ?? null;
      case "drop":
        this.#dropSnapshot();
        return null;
    }
  }

  /** Proposes to list the alarms, as `etcdctl alarm list` does. Every member, including etcd, applies that in any state. */
  async #proposeNoOp(): Promise<void> {
    if (!this.#isCaughtUpLeader) throw new Error("the member is no longer the leader");
    const applied = this.#appliedUpTo(this.#options.progress.appliedIndex + 1, AbortSignal.timeout(commitMsMax));
    this.#requests!.proposeInternal(RequestField.Alarm, encodeAlarmRequest({ action: AlarmAction.GET }));
    await applied.catch(() => {
      throw new Error("the backup cannot resume until the cluster commits a request");
    });
  }

  async #openSnapshot(port: MessagePort): Promise<OpenedSnapshot> {
    this.#dropSnapshot();
    // By the time a large database has been verified and sized, the buffer may have dropped the snapshot's entries.
    let lastRequest = null as EntryDigest | null;
    const file = await this.#options.snapshots.openFile(false, (at) => (lastRequest = this.#entries.lastRequestAt(at)));
    const { index, revision } = file.state;
    if (port !== this.#port) {
      file.drop();
      throw new Error("snapshot abandoned: the backup job has exited");
    }
    if (lastRequest === null) {
      file.drop();
      throw new Error(`snapshot abandoned: the last request up to entry ${index} is unknown`);
    }
    this.#snapshot = { file, chunks: file.chunks() };
    return { index, revision, timeMs: Date.now(), lastRequest };
  }

  /** Releases the snapshot's read transaction, which keeps the database from reusing pages. */
  #dropSnapshot(): void {
    this.#snapshot?.file.drop();
    this.#snapshot = null;
  }

  #stateChanged(state: BackupState): void {
    const { logger, config } = this.#options;
    const { failure } = state;
    if (failure !== null && failure !== this.#state.failure)
      logger.warn("failed to back up; retrying", { "backup-to": config.backupTo, error: failure });
    if (state.snapshotMs !== null && state.snapshotMs !== this.#state.snapshotMs)
      logger.info("the backup has a snapshot", { "backup-to": config.backupTo, time: timeText(state.snapshotMs) });
    if (conflictKey(state.conflict) !== conflictKey(this.#state.conflict)) this.#logConflict(state.conflict);
    const isKnown = ({ lastRevision }: RevisionGap): boolean =>
      this.#state.gaps.some((gap) => gap.lastRevision === lastRevision);
    for (const { firstRevision, lastRevision } of state.gaps.filter((gap) => !isKnown(gap))) {
      const fields = { "backup-to": config.backupTo, "first-revision": firstRevision, "last-revision": lastRevision };
      logger.warn("the backup has a gap; these revisions cannot be restored", fields);
    }
    this.#state = state;
  }

  #logDiscard(error: string): void {
    const { logger, config } = this.#options;
    const fields = { "backup-to": config.backupTo, error };
    logger.warn("cannot keep more writes for the backup on disk; the backup may get a gap", fields);
  }

  #logCorruption({ kind, details }: BackupFileProblem): void {
    const { logger, config } = this.#options;
    const location = { "backup-to": config.backupTo };
    if (kind === "corrupt") {
      const fields = { ...location, error: details.join("; "), remedy: "delete the corrupt file" };
      return logger.warn("the newest snapshot of the backup is corrupt; taking a new one", fields);
    }
    logger.warn("stored backup files have disappeared; earlier revisions may no longer be restorable", {
      ...location,
      missing: details.slice(0, loggedFilesMax),
      count: details.length,
      remedy: "check that the location is mounted and that nothing else deletes from it; run etcdutl snapshot verify",
    });
  }

  #logConflict(conflict: BackupConflict | null): void {
    const { logger, config } = this.#options;
    const location = { "backup-to": config.backupTo };
    if (conflict === null) return logger.info("the backup location no longer holds another history", location);
    const fields = { ...location, "other-histories": conflict.histories.map(({ id, covers }) => `${id}: ${covers}`) };
    if (conflict.isBlocked) {
      const remedy = "if this cluster lost its data, restore it from that backup; otherwise set another --backup-to";
      logger.error("the backup location belongs to another history; not backing up", { ...fields, remedy });
    } else {
      const remedy = "move or delete their directories; until then they never expire, and a restore needs --history";
      logger.warn("the backup location also holds other histories; leaving them untouched", { ...fields, remedy });
    }
  }

  /** Updates the metrics, and logs when the backup becomes late or catches up. */
  #report(isLeader: boolean): void {
    const { config, logger, progress } = this.#options;
    const { restorableMs, snapshotMs, conflict, gaps } = isLeader ? this.#state : idle;
    const nowMs = Date.now();
    const isBehind = nowMs - Math.max(restorableMs ?? 0, this.#jobStartedMs) > lateMs;
    const graceMs = snapshotLateMs + (progress.dbSizeInUse / 2 ** 30) * snapshotMsPerGiB;
    const isOld = snapshotMs !== null && nowMs - snapshotMs > config.backupInterval + graceMs;
    const isLate = isLeader && (isBehind || isOld);
    if (isLate !== this.#isLate) {
      const logFields = {
        "backup-to": config.backupTo,
        "restorable-until": restorableMs === null ? "" : timeText(restorableMs),
        "last-snapshot": snapshotMs === null ? "" : timeText(snapshotMs),
      };
      if (isLate) logger.warn("the backup is late", { ...logFields, error: lateReason(this.#state) });
      else if (isLeader) logger.info("the backup is up to date again", logFields);
    }
    this.#conflict.set(conflict === null ? 0 : 1);
    this.#gaps.set(gaps.length);
    this.#isLate = isLate;
    this.#late.set(isLate || this.#leaderCheck!.isUnprotected ? 1 : 0);
    this.#restorable.set((restorableMs ?? 0) / 1000);
    this.#snapshotTimestamp.set((snapshotMs ?? 0) / 1000);
  }

  /** Stops the backup job, which first stores all committed entries if it can do so quickly. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    if (this.#port !== null) await this.#stopJob();
  }

  async #stopJob(): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<void>((resolve) => (timer = setTimeout(resolve, stopMsMax)));
    await Promise.race([timeout, this.#appliedUpTo(this.#raft!.commitIndex)]);
    this.#requestStop();
    await Promise.race([timeout, this.#jobExited]);
    clearTimeout(timer);
  }

  async #appliedUpTo(index: number, signal?: AbortSignal): Promise<void> {
    while (this.#options.progress.appliedIndex < index) await once(this.#events, "progress", { signal });
  }
}

/** Returns the reason why the backup has fallen behind the cluster, for the log output. */
function lateReason({ failure, conflict, restorableMs }: BackupState): string {
  if (failure !== null) return failure;
  if (conflict?.isBlocked === true) return "the location belongs to another history";
  if (restorableMs === null) return "the newest state cannot be restored until a new snapshot has been stored";
  return "the location is slow, or a snapshot is still being stored";
}

const conflictKey = (conflict: BackupConflict | null): string =>
  conflict === null ? "" : [conflict.isBlocked, ...conflict.histories.map(({ id }) => id)].join();

/** Returns the buffers of a response, to be transferred instead of copied. */
function buffersOf(value: unknown): ArrayBuffer[] {
  if (Array.isArray(value)) return value.flatMap(buffersOf);
  const bytes = value instanceof Uint8Array ? value : (value as { readonly bytes?: Uint8Array } | null)?.bytes;
  return bytes === undefined ? [] : [bytes.buffer as ArrayBuffer];
}
