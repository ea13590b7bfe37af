/**
 * The job that makes and sends snapshots, several at a time by turns. Answers the edge itself.
 *
 * Each pins the store from its start to its end, and what is pinned cannot be used anew: a client that takes nothing
 * for `stallMsMax`, or is not done within `transferMsMax`, is sent away. A file for main may stall for `fileStallMsMax`, since
 * a backup's store may hang and be tried again, and may take as long as it needs.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { ReplyBatchWriter } from "../platform/native/index.js";
import type { BoltLayout } from "../storage/bolt/index.js";
import type { PinnedFile, PinnedRead, PinnedReader } from "../storage/backend/index.js";
import type { FromSnapshots, ToSnapshots } from "./snapshot-messages.js";
import {
  digestBytes,
  snapshotChunkBytes,
  SnapshotFileWriter,
  SnapshotWriter,
  type SnapshotState,
} from "../storage/snap/index.js";

/** Other jobs and messages get their turn after so long. */
const sliceMs = 5;
/** Pieces of a file that main may have at a time, so that a busy thread does not keep the others waiting for each. */
const chunksAheadMax = 8;
/** gRPC: the client may try again. */
const unavailable = 14;

export interface SnapshotDependencies {
  /** Opens the store on this thread; called when it is first needed. */
  readonly openReader: () => PinnedReader;
  /** Sends a reply batch to the edge. */
  readonly reply: (bytes: Uint8Array, length: number) => void;
  readonly post: (message: FromSnapshots) => void;
  readonly stallMsMax: number;
  readonly transferMsMax: number;
  readonly fileStallMsMax: number;
}

/** Why a transfer does not go on. */
class TransferAbortedError extends Error {
  /** What the client is told; null: there is none any more. */
  readonly reason: string | null;

  constructor(reason: string | null) {
    super(reason ?? "the client is gone");
    this.reason = reason;
  }
}

/** An environment that is open on this thread. */
interface OpenReader {
  readonly reader: PinnedReader;
  /** Snapshots of it that are under way. */
  transfers: number;
  /** Another has taken its place. */
  retired: boolean;
}

class Transfer {
  readonly id: number;
  /** null: the file goes to main. */
  readonly callId: number | null;
  /** LMDB's file is wanted, as it is. */
  readonly isLmdb: boolean;
  readonly startMs = performance.now();
  readonly replies = new ReplyBatchWriter();
  canceled = false;
  /** So many windows or pieces may be sent before one that is under way has been taken. */
  credits: number;
  readonly #creditsMax: number;
  wake: () => void = () => {};

  constructor(id: number, callId: number | null, isLmdb = false) {
    this.id = id;
    this.callId = callId;
    this.isLmdb = isLmdb;
    this.#creditsMax = callId === null ? chunksAheadMax : 1;
    this.credits = this.#creditsMax;
  }

  /** One has been taken; the edge may say so more than once. */
  addCredit(): void {
    this.credits = Math.min(this.credits + 1, this.#creditsMax);
  }
}

export class SnapshotsJob {
  readonly #dependencies: SnapshotDependencies;
  readonly #transfers = new Map<number, Transfer>();
  readonly #running = new Set<Promise<void>>();
  #reader: OpenReader | null = null;

  constructor(dependencies: SnapshotDependencies) {
    this.#dependencies = dependencies;
  }

  /** Handles a message of main's; true when the job has ended. */
  async handle(message: ToSnapshots): Promise<boolean> {
    if (message.type === "stop") {
      await this.#stop();
      return true;
    }
    if (message.type === "start") this.#start(new Transfer(message.transfer, message.callId));
    else if (message.type === "file") this.#start(new Transfer(message.transfer, null, message.isLmdb));
    else this.#notifyTransfer(message);
    return false;
  }

  #notifyTransfer(message: { readonly type: "writable" | "cancel"; readonly transfer: number }): void {
    const transfer = this.#transfers.get(message.transfer);
    if (transfer === undefined) return;
    if (message.type === "cancel") transfer.canceled = true;
    else transfer.addCredit();
    transfer.wake();
  }

  #start(transfer: Transfer): void {
    this.#transfers.set(transfer.id, transfer);
    const running = this.#run(transfer).then((error) => {
      this.#running.delete(running);
      this.#transfers.delete(transfer.id);
      this.#dependencies.post({ type: "ended", transfer: transfer.id, error });
    });
    this.#running.add(running);
  }

  async #stop(): Promise<void> {
    for (const transfer of this.#transfers.values()) {
      transfer.canceled = true;
      transfer.wake();
    }
    await Promise.all(this.#running);
    await this.#reader?.reader.close();
  }

  /** The environment that is in use now. One that was replaced stays open as long as a snapshot of it is under way. */
  #currentReader(): OpenReader {
    if (this.#reader?.reader.isReplaced === true) {
      this.#reader.retired = true;
      this.#closeIfUnused(this.#reader);
      this.#reader = null;
    }
    return (this.#reader ??= { reader: this.#dependencies.openReader(), transfers: 0, retired: false });
  }

  #closeIfUnused(open: OpenReader): void {
    if (open.retired && open.transfers === 0) void open.reader.close();
  }

  /** Resolves to what went wrong, if anybody is left to be told. */
  async #run(transfer: Transfer): Promise<string | null> {
    const open = this.#currentReader();
    open.transfers++;
    const { file, read } = (transfer.isLmdb ? open.reader.pinFile() : null) ?? { file: null, read: open.reader.pin() };
    try {
      if (transfer.callId === null) await this.#sendFile(transfer, read, file);
      else await this.#send(transfer, transfer.callId, read);
      return null;
    } catch (error) {
      if (!(error instanceof TransferAbortedError)) throw error;
      if (error.reason === null) return null;
      this.#log("warn", "aborted a database snapshot", { error: error.reason });
      if (transfer.callId === null) return error.reason;
      transfer.replies.clear();
      transfer.replies.status(transfer.callId, unavailable, `etcdserver: ${error.reason}`);
      this.#flush(transfer);
      return error.reason;
    } finally {
      file?.close();
      read.release();
      open.transfers--;
      this.#closeIfUnused(open);
    }
  }

  async #send(transfer: Transfer, callId: number, read: PinnedRead): Promise<void> {
    const writer = new SnapshotWriter(read, callId);
    const layout = await this.#size(transfer, writer.size());
    const sizeFields = { "total-bytes": layout.fileBytes, size: humanSize(layout.fileBytes) };
    const version = { "storage-version": writer.version };
    this.#log("info", "sending database snapshot to client", { ...sizeFields, ...version });
    let sliceEndMs = performance.now() + sliceMs;
    for (const isWindow of writer.write(layout, transfer.replies)) {
      if (isWindow) await this.#sendWindow(transfer);
      else if (performance.now() < sliceEndMs) continue;
      else await this.#pause(transfer);
      sliceEndMs = performance.now() + sliceMs;
    }
    await this.#waitForCredit(transfer);
    this.#log("info", "sending database sha256 checksum to client", {
      "total-bytes": layout.fileBytes,
      "checksum-size": digestBytes,
    });
    this.#flush(transfer);
    const took = `${((performance.now() - transfer.startMs) / 1000).toFixed(6)}s`;
    this.#log("info", "successfully sent database snapshot to client", { ...sizeFields, took, ...version });
  }

  /** Hands the store to main: LMDB's own file, or a bbolt file that is made of it. */
  async #sendFile(transfer: Transfer, read: PinnedRead, file: PinnedFile | null): Promise<void> {
    const writer = new SnapshotFileWriter(read);
    if (file !== null) return this.#sendChunks(transfer, writer.stateOf(file.bytes), file.chunks(snapshotChunkBytes));
    const layout = await this.#size(transfer, writer.size());
    await this.#sendChunks(transfer, writer.stateOf(layout.fileBytes), writer.write(layout));
  }

  /** Some are ahead of those that have been taken; null: nothing is complete yet. */
  async #sendChunks(
    transfer: Transfer,
    state: SnapshotState,
    chunks: Iterable<Uint8Array<ArrayBuffer> | null>,
  ): Promise<void> {
    this.#dependencies.post({ type: "opened", transfer: transfer.id, state });
    let sliceEndMs = performance.now() + sliceMs;
    for (const chunk of chunks) {
      if (chunk === null && performance.now() < sliceEndMs) continue;
      if (chunk === null) await this.#pause(transfer);
      else {
        await this.#waitForCredit(transfer);
        transfer.credits--;
        this.#dependencies.post({ type: "piece", transfer: transfer.id, bytes: chunk });
      }
      sliceEndMs = performance.now() + sliceMs;
    }
  }

  async #size(transfer: Transfer, steps: Generator<undefined, BoltLayout>): Promise<BoltLayout> {
    let sliceEndMs = performance.now() + sliceMs;
    for (;;) {
      const step = steps.next();
      if (step.done === true) return step.value;
      if (performance.now() < sliceEndMs) continue;
      await this.#pause(transfer);
      sliceEndMs = performance.now() + sliceMs;
    }
  }

  async #pause(transfer: Transfer): Promise<void> {
    await nextTurn();
    if (transfer.canceled) throw new TransferAbortedError(null);
    if (transfer.callId !== null && performance.now() - transfer.startMs > this.#dependencies.transferMsMax)
      throw new TransferAbortedError("snapshot took too long");
  }

  /** Sends the window that has been made, once the one before has been taken. */
  async #sendWindow(transfer: Transfer): Promise<void> {
    await this.#pause(transfer);
    await this.#waitForCredit(transfer);
    transfer.credits--;
    this.#flush(transfer);
  }

  async #waitForCredit(transfer: Transfer): Promise<void> {
    if (transfer.credits > 0 || transfer.canceled) return this.#pause(transfer);
    const { stallMsMax, fileStallMsMax } = this.#dependencies;
    let timer: NodeJS.Timeout | undefined;
    const stalled = await new Promise<boolean>((resolve) => {
      transfer.wake = () => resolve(false);
      timer = setTimeout(() => resolve(true), transfer.callId === null ? fileStallMsMax : stallMsMax);
    });
    clearTimeout(timer);
    transfer.wake = () => {};
    if (stalled) throw new TransferAbortedError("snapshot is not being read");
    await this.#pause(transfer);
  }

  #flush(transfer: Transfer): void {
    this.#dependencies.reply(transfer.replies.bytes, transfer.replies.length);
    transfer.replies.clear();
  }

  #log(level: "info" | "warn", message: string, fields: Readonly<Record<string, unknown>>): void {
    this.#dependencies.post({ type: "log", level, message, fields });
  }
}

/** As etcd's logs have it: "20 kB". */
function humanSize(bytes: number): string {
  const units = ["B", "kB", "MB", "GB", "TB"];
  let unit = 0;
  while (bytes >= 1000 && unit < units.length - 1) {
    bytes /= 1000;
    unit++;
  }
  return `${unit > 0 && bytes < 10 ? bytes.toFixed(1) : Math.round(bytes)} ${units[unit]}`;
}
