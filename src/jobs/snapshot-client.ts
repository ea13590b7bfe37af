/**
 * The main thread's interface for requesting snapshots. A single pool job serves all concurrent snapshots, and ends
 * when the last one does. Thread: main.
 */
import { once } from "node:events";
import { MessageChannel, type MessagePort } from "node:worker_threads";
import type { Logger } from "../platform/base/index.js";
import { EtcdError, GrpcCode } from "../proto/errors/index.js";
import type { SnapshotFreshness } from "../proto/index.js";
import { etcdQuotaFor, type SnapshotState } from "../storage/snap/index.js";
import type { JobPool } from "./job-pool.js";
import type { FromSnapshots, ToSnapshots } from "./snapshot-messages.js";
import { OutgoingSnapshot } from "./outgoing-snapshot.js";
import { snapshotSeconds } from "./metrics.js";

/**
 * Maximum number of concurrent snapshots for clients. Each holds a read transaction and at most two flow-control
 * windows.
 */
const transfersMax = 4;

interface SnapshotClientOptions {
  readonly dbPath: string;
  /** The member's backend quota. */
  readonly quotaBytes: number;
  /** Commits everything that has been applied. */
  readonly flush: () => Promise<void>;
  readonly logger: Logger;
  readonly jobs: Pick<JobPool, "snapshots">;
}

/** The steps of a client's snapshot that its caller provides. */
interface SnapshotCall {
  /** Brings the database file up to date. `flush` commits everything that has been applied. Must settle in bounded time. */
  prepare(flush: () => Promise<void>): Promise<SnapshotFreshness>;
  /** Ends the call with the error of `prepare`, or that of a job that cannot start. */
  fail(callId: number, error: unknown): void;
}

/** A pending `openFile` request. `outgoing` is set once the job has opened the file. */
interface OpenFile {
  readonly resolve: (file: OutgoingSnapshot) => void;
  readonly reject: (error: Error) => void;
  readonly onPinned: ((index: number) => void) | undefined;
  outgoing: OutgoingSnapshot | null;
}

export class SnapshotClient {
  readonly #options: SnapshotClientOptions;
  /** The client snapshots in flight, by transfer ID. Client snapshots and files share one sequence of these IDs. */
  readonly #transfers = new Map<number, SnapshotCall>();
  readonly #transferOfCall = new Map<number, number>();
  /** Files requested through `openFile`, by transfer ID. */
  readonly #files = new Map<number, OpenFile>();
  /** Start time of each client snapshot that has been passed to the job. */
  readonly #startedMs = new Map<number, number>();
  #nextTransfer = 1;
  /**
   * Transfers for which the job has not yet sent "ended". The job runs, and `#port` is open, while this is not empty.
   */
  readonly #activeInJob = new Set<number>();
  #port: MessagePort | null = null;
  #portClosed: Promise<unknown> = Promise.resolve();
  #stopping = false;

  constructor(options: SnapshotClientOptions) {
    this.#options = options;
  }

  /**
   * Opens the current state of the store as a file, for a peer or a backup. It is a bbolt file or, with `isLmdb`, the
   * LMDB file itself if that is available. The caller must limit the number of open files. `onPinned` receives the file's
   * Raft index as soon as that is known.
   */
  openFile(isLmdb = false, onPinned?: (index: number) => void): Promise<OutgoingSnapshot> {
    const transfer = this.#nextTransfer++;
    return new Promise((resolve, reject) => {
      this.#files.set(transfer, { resolve, reject, onPinned, outgoing: null });
      this.#options.flush().then(() => {
        if (this.#stopping) return this.#fileEnded(transfer, "the member is stopping");
        this.#submit({ type: "file", transfer, isLmdb });
      }, reject);
    });
  }

  #fileOpened(transfer: number, state: SnapshotState): void {
    const file = this.#files.get(transfer)!;
    file.outgoing = new OutgoingSnapshot(state, (type) => this.#post({ type, transfer }));
    file.resolve(file.outgoing);
  }

  #fileEnded(transfer: number, error: string | null): void {
    const file = this.#files.get(transfer);
    this.#files.delete(transfer);
    file?.outgoing?.end(error);
    if (file?.outgoing === null) file.reject(new Error(error ?? "the snapshot was canceled"));
  }

  /**
   * Starts streaming a snapshot as the response to a call. Returns false if too many are in flight or the member is
   * stopping.
   */
  start(callId: number, call: SnapshotCall): boolean {
    if (this.#transfers.size >= transfersMax || this.#stopping) return false;
    const transfer = this.#nextTransfer++;
    this.#transfers.set(transfer, call);
    this.#transferOfCall.set(callId, transfer);
    let isStalled = false;
    const flush = (): Promise<void> => {
      isStalled = true;
      return this.#options.flush().finally(() => (isStalled = false));
    };
    call.prepare(flush).then(
      (freshness) => this.#send(transfer, callId, freshness, isStalled),
      (error: unknown) => {
        if (this.#isWanted(transfer, callId)) call.fail(callId, error);
        this.#ended(transfer);
      },
    );
    return true;
  }

  /** Called when a call's client has consumed nearly all data sent so far. Calls that are not snapshots are ignored. */
  writable(callId: number): void {
    const transfer = this.#transferOfCall.get(callId);
    if (transfer !== undefined) this.#post({ type: "writable", transfer });
  }

  /** Called when a call is canceled. Calls that are not snapshots are ignored. */
  cancel(callId: number): void {
    const transfer = this.#transferOfCall.get(callId);
    if (transfer === undefined) return;
    this.#transferOfCall.delete(callId);
    this.#post({ type: "cancel", transfer });
  }

  /** Cancels all snapshots in flight, and waits for the job to end. */
  async stop(): Promise<void> {
    this.#stopping = true;
    this.#post({ type: "stop" });
    await this.#portClosed;
  }

  /** Returns false if the call was canceled while it waited. Its ID may then belong to another call. */
  #isWanted(transfer: number, callId: number): boolean {
    return !this.#stopping && this.#transferOfCall.get(callId) === transfer;
  }

  #send(transfer: number, callId: number, freshness: SnapshotFreshness, isStalled: boolean): void {
    if (!this.#isWanted(transfer, callId)) return this.#ended(transfer);
    this.#startedMs.set(transfer, performance.now());
    this.#submit({ type: "start", transfer, callId, freshness, isStalled });
  }

  #submit(message: Extract<ToSnapshots, { type: "start" | "file" }>): void {
    this.#port ??= this.#startJob();
    this.#activeInJob.add(message.transfer);
    this.#post(message);
  }

  #startJob(): MessagePort {
    const { port1, port2 } = new MessageChannel();
    port1.on("message", (message: FromSnapshots) => this.#onMessage(message));
    // The port closes only after all earlier messages have been delivered.
    this.#portClosed = once(port1, "close");
    port1.once("close", () => {
      if (this.#port === port1 && !this.#stopping) this.#onStartFailed();
    });
    this.#options.jobs.snapshots(this.#options.dbPath, port2);
    return port1;
  }

  /** Fails the transfers that were waiting for the job. The next one starts a new job. */
  #onStartFailed(): void {
    const error = new EtcdError(GrpcCode.Unavailable, "etcdserver: cannot start a thread to send the snapshot");
    for (const [callId, transfer] of this.#transferOfCall)
      if (this.#activeInJob.has(transfer)) this.#transfers.get(transfer)!.fail(callId, error);
    for (const transfer of this.#activeInJob) this.#onMessage({ type: "ended", transfer, error: error.message });
  }

  #post(message: ToSnapshots): void {
    this.#port?.postMessage(message);
  }

  /** Stops the job after the last snapshot, which frees its pool thread. */
  #endJobIfIdle(): void {
    if (this.#activeInJob.size > 0 || this.#stopping) return;
    this.#post({ type: "stop" });
    this.#port = null;
  }

  #ended(transfer: number): void {
    const startedMs = this.#startedMs.get(transfer);
    if (startedMs !== undefined) snapshotSeconds.observe((performance.now() - startedMs) / 1000);
    this.#startedMs.delete(transfer);
    this.#transfers.delete(transfer);
    for (const [callId, other] of this.#transferOfCall) if (other === transfer) this.#transferOfCall.delete(callId);
  }

  /** The snapshot is still sent: its receiver may have another quota, and a follower cannot catch up without it. */
  #warnIfOverQuota(fileBytes: number): void {
    const { quotaBytes, logger } = this.#options;
    const neededBytes = etcdQuotaFor(fileBytes);
    if (neededBytes <= quotaBytes) return;
    logger.warn("an etcd member that uses this snapshot needs a higher --quota-backend-bytes than this member", {
      "quota-size-bytes": quotaBytes,
      "needed-quota-bytes": neededBytes,
    });
  }

  #onMessage(message: FromSnapshots): void {
    switch (message.type) {
      case "ended":
        this.#ended(message.transfer);
        this.#fileEnded(message.transfer, message.error);
        this.#activeInJob.delete(message.transfer);
        this.#endJobIfIdle();
        break;
      case "pinned":
        this.#files.get(message.transfer)?.onPinned?.(message.index);
        break;
      case "sized":
        this.#warnIfOverQuota(message.fileBytes);
        break;
      case "opened":
        this.#fileOpened(message.transfer, message.state);
        break;
      case "piece":
        this.#files.get(message.transfer)?.outgoing?.addChunk(message.bytes);
        break;
      case "log":
        this.#options.logger[message.level](message.message, message.fields);
        break;
    }
  }
}
