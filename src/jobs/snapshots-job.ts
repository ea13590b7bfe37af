/**
 * The job that produces and sends snapshots. It interleaves concurrent snapshots in time slices, and replies to the
 * edge directly.
 *
 * Each snapshot pins a read transaction from start to end, and LMDB cannot reuse pinned pages. A client's snapshot is
 * therefore aborted if the client reads nothing for `stallMsMax`, or has not finished within `transferMsMax` plus
 * `transferMsPerGiB` for its size. A file for the main thread has no overall limit and may stall for `fileStallMsMax`,
 * because a backup destination may hang and be retried.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import { bytesText } from "../platform/base/index.js";
import { ReplyBatchWriter } from "../platform/native/index.js";
import type { SnapshotFreshness } from "../proto/index.js";
import type { BoltLayout } from "../storage/bolt/index.js";
import { StoreCorruptError, type PinnedFile, type PinnedRead, type PinnedReader } from "../storage/backend/index.js";
import type { FromSnapshots, ToSnapshots } from "./snapshot-messages.js";
import {
  appliedIndexOf,
  digestBytes,
  snapshotChunkBytes,
  SnapshotFileWriter,
  SnapshotWriter,
  type SnapshotState,
} from "../storage/snap/index.js";

/** Length of a time slice. After it, a transfer yields to other transfers and to messages. */
const sliceMs = 5;
/**
 * Maximum number of unconsumed chunks of a file at the main thread. Sending ahead keeps a busy thread from stalling the
 * other at every chunk.
 */
const chunksAheadMax = 8;
/** The gRPC status code UNAVAILABLE, which tells the client that it may retry. */
const unavailable = 14;

export interface SnapshotDependencies {
  /** Opens the database on this thread. Called when it is first needed. */
  readonly openReader: (readOnly: boolean) => PinnedReader;
  /** Sends a reply batch to the edge. */
  readonly reply: (bytes: Uint8Array, length: number) => void;
  readonly post: (message: FromSnapshots) => void;
  readonly stallMsMax: number;
  readonly transferMsMax: number;
  readonly transferMsPerGiB: number;
  readonly fileStallMsMax: number;
}

/** Thrown to abort a transfer. */
class TransferAbortedError extends Error {
  /** The error message for the client, or null if the client has canceled. */
  readonly reason: string | null;

  constructor(reason: string | null) {
    super(reason ?? "the client is gone");
    this.reason = reason;
  }
}

/** An LMDB environment that is open on this thread. */
interface OpenReader {
  readonly reader: PinnedReader;
  /** Number of snapshots in flight that read from it. */
  transfers: number;
  /** Whether a rebuild has replaced this environment. */
  retired: boolean;
}

class Transfer {
  readonly id: number;
  /** The call to reply to, or null if the file goes to the main thread. */
  readonly callId: number | null;
  /** Whether to send the LMDB file itself instead of converting it to bbolt. */
  readonly isLmdb: boolean;
  readonly freshness: SnapshotFreshness | undefined;
  readonly isStalled: boolean;
  readonly startMs = performance.now();
  readonly replies = new ReplyBatchWriter();
  /** Size of a client's snapshot, or 0 until it is known. */
  fileBytes = 0;
  canceled = false;
  /** Flow-control credit: the number of windows or chunks that may be sent before the receiver must consume one. */
  credits: number;
  readonly #creditsMax: number;
  wake: () => void = () => {};

  constructor(
    id: number,
    callId: number | null,
    {
      isLmdb = false,
      isStalled = false,
      freshness,
    }: { isLmdb?: boolean; isStalled?: boolean; freshness?: SnapshotFreshness },
  ) {
    this.id = id;
    this.callId = callId;
    this.isLmdb = isLmdb;
    this.isStalled = isStalled;
    this.freshness = freshness;
    this.#creditsMax = callId === null ? chunksAheadMax : 1;
    this.credits = this.#creditsMax;
  }

  /**
   * Called when the receiver has consumed a window or chunk. Credits are capped because the edge may report this more
   * than once.
   */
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

  /** Handles a message from the main thread. Returns true when the job has ended. */
  async handle(message: ToSnapshots): Promise<boolean> {
    if (message.type === "stop") {
      await this.#stop();
      return true;
    }
    if (message.type === "start") this.#start(new Transfer(message.transfer, message.callId, message));
    else if (message.type === "file") this.#start(new Transfer(message.transfer, null, message));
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

  /** Returns the environment currently in use. A replaced one stays open until its last snapshot has ended. */
  #currentReader({ isStalled }: Transfer): OpenReader {
    if (this.#reader?.reader.isReplaced === true) {
      this.#reader.retired = true;
      this.#closeIfUnused(this.#reader);
      this.#reader = null;
    }
    return (this.#reader ??= { reader: this.#dependencies.openReader(isStalled), transfers: 0, retired: false });
  }

  #closeIfUnused(open: OpenReader): void {
    if (open.retired && open.transfers === 0) void open.reader.close();
  }

  /** Runs a transfer. Resolves to the error message, or to null if it succeeded or was canceled. */
  async #run(transfer: Transfer): Promise<string | null> {
    const open = this.#currentReader(transfer);
    open.transfers++;
    const { file, read } = (transfer.isLmdb ? open.reader.pinFile() : null) ?? { file: null, read: open.reader.pin() };
    try {
      if (transfer.callId === null)
        this.#dependencies.post({ type: "pinned", transfer: transfer.id, index: appliedIndexOf(read) });
      // The LMDB file is sent without being interpreted. A conversion verifies each record only as it sends it.
      if (file !== null || open.reader.isUnverified) await read.verifyRecords(() => this.#pause(transfer));
      if (transfer.callId === null) await this.#sendFile(transfer, read, file);
      else await this.#send(transfer, transfer.callId, read);
      return null;
    } catch (error) {
      if (error instanceof StoreCorruptError) open.reader.distrust();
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
    const writer = new SnapshotWriter(read, callId, transfer.freshness);
    const layout = await this.#size(transfer, writer.size());
    transfer.fileBytes = layout.fileBytes;
    const sizeFields = { "total-bytes": layout.fileBytes, size: bytesText(layout.fileBytes) };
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

  /** Sends the database to the main thread, either as the LMDB file itself or converted to a bbolt file. */
  async #sendFile(transfer: Transfer, read: PinnedRead, file: PinnedFile | null): Promise<void> {
    const writer = new SnapshotFileWriter(read);
    if (file !== null) return this.#sendChunks(transfer, writer.stateOf(file.bytes), file.chunks(snapshotChunkBytes));
    const layout = await this.#size(transfer, writer.size());
    await this.#sendChunks(transfer, writer.stateOf(layout.fileBytes), writer.write(layout));
  }

  /**
   * Sends chunks to the main thread as credits allow. A null in `chunks` means that no chunk is complete yet, and is an
   * opportunity to yield.
   */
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
      if (step.done === true) {
        this.#dependencies.post({ type: "sized", fileBytes: step.value.fileBytes });
        return step.value;
      }
      if (performance.now() < sliceEndMs) continue;
      await this.#pause(transfer);
      sliceEndMs = performance.now() + sliceMs;
    }
  }

  async #pause(transfer: Transfer): Promise<void> {
    await nextTurn();
    if (transfer.canceled) throw new TransferAbortedError(null);
    const { transferMsMax, transferMsPerGiB } = this.#dependencies;
    const limitMs = transferMsMax + (transfer.fileBytes / 2 ** 30) * transferMsPerGiB;
    if (transfer.callId !== null && performance.now() - transfer.startMs > limitMs)
      throw new TransferAbortedError("snapshot took too long");
  }

  /** Sends the prepared window once the client has consumed the previous one. */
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
