/**
 * Snapshots as main asks for them. One job of the pool makes all that are under way at a time; it ends with the last.
 * Thread: main.
 */
import { once } from "node:events";
import { MessageChannel, type MessagePort } from "node:worker_threads";
import type { Logger } from "../platform/base/index.js";
import type { SnapshotState } from "../storage/snap/index.js";
import type { JobPool } from "./job-pool.js";
import type { FromSnapshots, ToSnapshots } from "./snapshot-messages.js";
import { OutgoingSnapshot } from "./outgoing-snapshot.js";
import { snapshotSeconds } from "./metrics.js";

/** Snapshots for clients under way at a time; each holds a read transaction and at most two windows. */
const transfersMax = 4;

interface SnapshotClientOptions {
  readonly dbPath: string;
  /** Commits what has been applied. */
  readonly flush: () => Promise<void>;
  readonly logger: Logger;
  readonly jobs: Pick<JobPool, "snapshots">;
}

/** A file that was asked for; `outgoing`: once it is open. */
interface OpenFile {
  readonly resolve: (file: OutgoingSnapshot) => void;
  readonly reject: (error: Error) => void;
  outgoing: OutgoingSnapshot | null;
}

export class SnapshotClient {
  readonly #options: SnapshotClientOptions;
  /** Snapshots for clients that are under way. They and files are numbered. */
  readonly #transfers = new Set<number>();
  readonly #transferOfCall = new Map<number, number>();
  /** Files for other members, by transfer. */
  readonly #files = new Map<number, OpenFile>();
  /** When each transfer that has begun did so. */
  readonly #startedMs = new Map<number, number>();
  #nextTransfer = 1;
  /** What the pool's job has yet to say "ended" of; it has a port while there is something. */
  readonly #activeInJob = new Set<number>();
  #port: MessagePort | null = null;
  #portClosed: Promise<unknown> = Promise.resolve();
  #stopping = false;

  constructor(options: SnapshotClientOptions) {
    this.#options = options;
  }

  /**
   * Opens the store as it is now as a file for another member: a bbolt file, or with `isLmdb` LMDB's own, if it can be had.
   * Whoever asks bounds their number.
   */
  openFile(isLmdb = false): Promise<OutgoingSnapshot> {
    const transfer = this.#nextTransfer++;
    return new Promise((resolve, reject) => {
      this.#files.set(transfer, { resolve, reject, outgoing: null });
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

  /** Sends a snapshot as the answer of a call. False: too many are under way. */
  start(callId: number): boolean {
    if (this.#transfers.size >= transfersMax || this.#stopping) return false;
    const transfer = this.#nextTransfer++;
    this.#transfers.add(transfer);
    this.#transferOfCall.set(callId, transfer);
    this.#options.flush().then(
      () => this.#send(transfer, callId),
      // The backend has failed, which ends the process.
      () => this.#ended(transfer),
    );
    return true;
  }

  /** The client has taken nearly all that was sent to a call; other calls are ignored. */
  writable(callId: number): void {
    const transfer = this.#transferOfCall.get(callId);
    if (transfer !== undefined) this.#post({ type: "writable", transfer });
  }

  /** A call is gone; other calls are ignored. */
  cancel(callId: number): void {
    const transfer = this.#transferOfCall.get(callId);
    if (transfer === undefined) return;
    this.#transferOfCall.delete(callId);
    this.#post({ type: "cancel", transfer });
  }

  /** Ends what is under way. */
  async stop(): Promise<void> {
    this.#stopping = true;
    this.#post({ type: "stop" });
    await this.#portClosed;
  }

  #send(transfer: number, callId: number): void {
    // The call may have gone meanwhile, and its number been given to another.
    if (this.#stopping || this.#transferOfCall.get(callId) !== transfer) return this.#ended(transfer);
    this.#startedMs.set(transfer, performance.now());
    this.#submit({ type: "start", transfer, callId });
  }

  #submit(message: Extract<ToSnapshots, { type: "start" | "file" }>): void {
    this.#port ??= this.#startJob();
    this.#activeInJob.add(message.transfer);
    this.#post(message);
  }

  #startJob(): MessagePort {
    const { port1, port2 } = new MessageChannel();
    port1.on("message", (message: FromSnapshots) => this.#onMessage(message));
    // It closes once all that came before has been heard.
    this.#portClosed = once(port1, "close");
    this.#options.jobs.snapshots(this.#options.dbPath, port2);
    return port1;
  }

  #post(message: ToSnapshots): void {
    this.#port?.postMessage(message);
  }

  /** The last snapshot lets go of its thread. */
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

  #onMessage(message: FromSnapshots): void {
    switch (message.type) {
      case "ended":
        this.#ended(message.transfer);
        this.#fileEnded(message.transfer, message.error);
        this.#activeInJob.delete(message.transfer);
        this.#endJobIfIdle();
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
