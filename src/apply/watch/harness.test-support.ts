/**
 * Test harness that runs watches on an in-memory store without a thread. Requests go in as call records, and responses
 * come out decoded. Each stream's client reads immediately, or only on demand if it is `slow`.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { AuthStore } from "../../state/auth/index.js";
import { SeededPrng, silentLogger } from "../../platform/base/index.js";
import { LeaseTable } from "../../state/lease/index.js";
import { Registry } from "../../platform/metrics/index.js";
import { parseReplies } from "../../platform/native/batches.test-support.js";
import { CallBatchReader, callHeaderBytes, CallKind, ReplyKind } from "../../platform/native/index.js";
import {
  decodeWatchResponse,
  encodeWatchRequest,
  type WatchCreateRequestInit,
  type WatchRequestInit,
  type WatchResponse,
} from "../../proto/index.js";
import { MemoryBackend, type Backend, summarizeRecords } from "../../storage/backend/index.js";
import { MvccStore, RevisionStatus, type Compaction } from "../../storage/mvcc/index.js";
import { ResponseBudget } from "../read/response-budget.js";
import { Authorizer } from "../requests/authorizer.js";
import { HeaderWriter } from "../requests/response.js";
import type { LongLimits } from "./long-response.js";
import { Watches } from "./watches.js";

const bytesOf = (text: string): Uint8Array => Buffer.from(text, "latin1");
export const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

/** Formats each event as "key@revision", with a leading minus for deletes. */
export const eventsOf = (responses: readonly WatchResponse[]): string[] =>
  responses.flatMap((response) =>
    response.events.map(({ type, kv }) => `${type === 1 ? "-" : ""}${textOf(kv!.key)}@${String(kv!.modRevision)}`),
  );
export const revisionOf = (response: WatchResponse): number => Number(response.header!.revision);

/** The client side of a Watch call. */
export class Client {
  readonly responses: WatchResponse[] = [];
  /** Size of each response in bytes. */
  readonly sizes: number[] = [];
  /** If true, the client reads only when `WatchHarness.read` is called. */
  slow = false;
  writableRequested = false;
  /** Bytes that the client has not read yet. */
  unreadBytes = 0;
  /** Digest of all messages received. */
  readonly digest = createHash("sha256");
  /** Chunks received so far of a large response that is sent in several parts. */
  parts: Uint8Array[] = [];
  end: { code: number; text: string } | null = null;

  drainResponses(): WatchResponse[] {
    return this.responses.splice(0);
  }
  /** Removes and returns the next response. Throws if there is none. */
  next(): WatchResponse {
    const response = this.responses.shift();
    if (response === undefined) throw new Error("no response was received");
    return response;
  }
}

interface WatchHarnessOptions {
  readonly fragmentBytesMax?: number;
  readonly progressIntervalMs?: number;
  readonly longLimits?: LongLimits;
  readonly responseBytesMax?: number;
  readonly pendingReplyBytes?: () => number;
  /** By default, streams are limited as if other clients had used up the memory for bursts, and so are turns. */
  readonly allowsBursts?: boolean;
  /** Makes work take time. By default, the clock does not advance. */
  readonly msPerClockRead?: number;
  readonly majorPageFaults?: () => number;
  /** A backend that an earlier harness has written to. Defaults to an empty in-memory backend. */
  readonly backend?: Backend;
}

export class WatchHarness {
  readonly store: MvccStore;
  readonly backend: Backend;
  readonly auth: AuthStore;
  readonly authorizer: Authorizer;
  /** The caller number of the next requests. */
  caller = 0;
  readonly watches: Watches;
  readonly budget: ResponseBudget;
  readonly clients = new Map<number, Client>();
  readonly registry = new Registry();
  readonly counts = { ranges: 0 };
  /** Timers that were set through `after`. */
  readonly timers: { at: number; run: () => void }[] = [];
  now = 0;
  /** Number of times that another iteration of the apply loop was requested. */
  wakes = 0;
  /** Size of the largest single record sent: a whole response, or one part of a response that is sent in parts. */
  longestRecord = 0;
  /** Total size of the reply batches. */
  batchBytes = 0;
  #entry: number;
  #isEntryOpen = false;
  #isInRun = false;
  readonly #records = new CallBatchReader();

  static async open(options: WatchHarnessOptions = {}): Promise<WatchHarness> {
    const backend = options.backend ?? new MemoryBackend();
    const store = await MvccStore.open({ backend, yield: () => Promise.resolve(), crc32c: () => 0 });
    return new WatchHarness(store, backend, options);
  }

  private constructor(store: MvccStore, backend: Backend, options: WatchHarnessOptions) {
    this.store = store;
    this.backend = backend;
    this.#entry = backend.consistentIndex;
    this.auth = new AuthStore(backend, silentLogger);
    this.authorizer = new Authorizer(this.auth, new LeaseTable(backend, 1, 1));
    const after = (ms: number, run: () => void): void => void this.timers.push({ at: this.now + ms, run });
    this.budget = new ResponseBudget({ ...options, after, wake: () => {} });
    this.watches = new Watches({
      store,
      backend,
      auth: this.auth,
      authorizer: this.authorizer,
      header: new HeaderWriter(1n, 2n),
      budget: this.budget,
      fatal: (error) => assert.fail(String(error)),
      send: (bytes, length) => this.#receive(bytes, length),
      wake: () => void this.wakes++,
      clock: { now: () => (this.now += options.msPerClockRead ?? 0) },
      prng: new SeededPrng(3),
      registry: this.registry,
      counts: this.counts,
      fragmentBytesMax: options.fragmentBytesMax ?? 2 << 20,
      progressIntervalMs: options.progressIntervalMs ?? 600_000,
      after,
      longLimits: options.longLimits,
      turnBytesMax: options.allowsBursts === true ? undefined : 512 << 10,
      burstBytesMax: options.allowsBursts === true ? undefined : 0,
      majorPageFaults: options.majorPageFaults,
    });
    this.watches.raftTerm = 5;
  }

  // Store operations.

  put(key: string, value = "v"): number {
    return this.txn(() => this.putOne(key, value));
  }
  remove(key: string, end = ""): number {
    return this.txn(() => this.removeSome(key, end));
  }
  /** Runs `changes`, which may call `putOne` and `removeSome`, as one revision. */
  txn(changes: () => void): number {
    this.#isEntryOpen = true;
    this.store.begin();
    changes();
    const revision = this.store.end();
    this.backend.endEntry(++this.#entry, 1);
    this.#isEntryOpen = false;
    if (!this.#isInRun) this.watches.entriesApplied();
    return revision;
  }
  /** Runs `writes` like the entries of one message. */
  run(writes: () => void): void {
    this.#isInRun = true;
    writes();
    this.#isInRun = false;
    this.watches.entriesApplied();
  }
  putOne(key: string, value: string): void {
    const bytes = bytesOf(key + value);
    this.store.put(bytes, 0, key.length, bytes, key.length, bytes.length, 0, 0);
  }
  removeSome(key: string, end = ""): number {
    const bytes = bytesOf(key + end);
    return this.store.deleteRange(bytes, 0, key.length, key.length, bytes.length);
  }
  /** Schedules a compaction, and runs it as soon as watchers have read the records that they need. */
  compact(revision: number): void {
    this.#schedule(revision);
    this.#runAllowedCompactions();
  }
  #schedule(revision: number): void {
    if (this.store.compact(revision) !== RevisionStatus.Ok) throw new Error(`cannot compact at ${revision}`);
    this.backend.endEntry(++this.#entry, 1);
  }
  #runAllowedCompactions(): void {
    if (this.#isEntryOpen) return;
    for (const { revision } of [...this.store.pendingCompactions])
      if (this.watches.firstUnread > revision) this.store.endCompaction(this.#compactPhysically());
  }
  /** Schedules and runs a compaction, but does not record its completion. */
  compactUnfinished(revision: number): Compaction {
    this.#schedule(revision);
    return this.#compactPhysically();
  }
  /** Reruns an unfinished compaction, as a restart would. */
  resumeCompaction(): void {
    this.store.endCompaction(this.#compactPhysically());
  }
  #compactPhysically(): Compaction {
    const compaction = this.store.beginCompaction()!;
    while (compaction.stepIndex());
    const all = { records: Infinity, bytes: Infinity };
    for (const record of summarizeRecords(this.backend, { main: 0, sub: 0 }, all)) compaction.visit(record);
    return compaction;
  }

  // Stream operations.

  open(callId: number): Client {
    const client = new Client();
    this.clients.set(callId, client);
    this.#record(callId, CallKind.Call);
    return client;
  }
  create(
    callId: number,
    request: Omit<WatchCreateRequestInit, "key" | "rangeEnd"> & { key: string; end?: string },
  ): void {
    const { key, end = "", ...rest } = request;
    this.send(callId, {
      requestUnion: { case: "createRequest", value: { ...rest, key: bytesOf(key), rangeEnd: bytesOf(end) } },
    });
  }
  cancel(callId: number, watchId: bigint): void {
    this.send(callId, { requestUnion: { case: "cancelRequest", value: { watchId } } });
  }
  progress(callId: number): void {
    this.send(callId, { requestUnion: { case: "progressRequest", value: {} } });
  }
  send(callId: number, request: WatchRequestInit): void {
    this.sendBytes(callId, encodeWatchRequest(request));
  }
  sendBytes(callId: number, message: Uint8Array): void {
    this.#record(callId, CallKind.Message, message);
  }
  /** Has the client read everything that it was sent. */
  read(callId: number): void {
    const client = this.clients.get(callId)!;
    client.unreadBytes = 0;
    if (!client.writableRequested) return;
    client.writableRequested = false;
    this.#record(callId, CallKind.Writable);
  }
  /** Disconnects the client. */
  close(callId: number): void {
    this.clients.delete(callId);
    this.watches.cancel(callId);
  }

  // Apply loop simulation.

  turn(): void {
    this.watches.beginTurn();
    this.watches.work();
    this.watches.flush();
    for (const [callId, client] of this.clients) if (!client.slow) this.read(callId);
    this.#runAllowedCompactions();
  }
  /** Runs iterations of the simulated apply loop until no watch work is left. */
  settle(): void {
    this.turn();
    for (let turns = 0; this.watches.hasWork || this.#awaitsWritable; turns++) {
      // With the model test's tiny slices, a correct catch-up can take more than 100,000 turns.
      if (turns > 2_000_000) throw new Error("watches did not become idle");
      this.turn();
    }
  }
  /** Advances the fake clock by `ms` and fires, in order, the timers whose deadlines fall within that time. */
  advanceTime(ms: number): void {
    const until = this.now + ms;
    for (;;) {
      const next = this.timers.filter(({ at }) => at <= until).toSorted((a, b) => a.at - b.at)[0];
      if (next === undefined) break;
      this.timers.splice(this.timers.indexOf(next), 1);
      this.now = Math.max(this.now, next.at);
      next.run();
    }
    this.now = until;
    this.settle();
  }

  get #awaitsWritable(): boolean {
    for (const client of this.clients.values()) if (client.writableRequested && !client.slow) return true;
    return false;
  }

  #record(callId: number, kind: number, message: Uint8Array = new Uint8Array(0)): void {
    const record = new Uint8Array(Math.ceil((callHeaderBytes + message.length) / 8) * 8);
    const view = new DataView(record.buffer);
    view.setUint32(0, record.length, true);
    view.setUint32(4, callId, true);
    view.setUint8(8, kind);
    view.setUint32(12, message.length, true);
    record.set(message, callHeaderBytes);
    this.#records.reset(record, record.length);
    this.#records.next();
    this.#records.caller = this.caller;
    this.watches.handleRecord(this.#records);
  }

  #receive(bytes: Uint8Array, length: number): void {
    this.batchBytes += length;
    for (const { callId, kind, code, text, message: part } of parseReplies(bytes, length)) {
      const client = this.clients.get(callId);
      if (client === undefined) continue;
      this.longestRecord = Math.max(this.longestRecord, part.length);
      if (kind === ReplyKind.Part) {
        if (code === 1) client.parts = [];
        else client.parts.push(part);
        continue;
      }
      if (kind === ReplyKind.End) {
        client.end = { code, text };
        continue;
      }
      if (client.writableRequested && code === 1) throw new Error("a Writable record was requested twice");
      client.writableRequested ||= code === 1;
      const message = kind === ReplyKind.LastPart ? Buffer.concat([...client.parts.splice(0), part]) : part;
      client.unreadBytes += message.length;
      client.digest.update(message);
      client.sizes.push(message.length);
      client.responses.push(decodeWatchResponse(message));
    }
  }
}
