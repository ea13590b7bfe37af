/**
 * Entry point of the backup job's thread. It does not open the database, so if it dies, a new job resumes from the
 * stored backup.
 */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { MessagePort } from "node:worker_threads";
import {
  Backlog,
  BackupError,
  BackupJob,
  historyIdBytes,
  IsolatedStore,
  type BackupSource,
  type EntriesPart,
  type EntryDigest,
  type Segment,
  type SnapshotStream,
} from "../backup/index.js";
import type { BackupRequest, FromBackup, OpenedSnapshot, ToBackup } from "./backup-messages.js";
import type { BackupTask, Flagged } from "./job-pool.js";
import { enterJobThread, Niceness } from "./job-thread.js";
import { beginJob } from "./start-flag.js";

enterJobThread(Niceness.Long);

/** Time allowed for storing the last entries after a stop request. */
const stopMsMax = 2000;

interface PendingRequest {
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: Error) => void;
}

/** Implements `BackupSource` by sending requests to the main thread. */
class MemberProxy implements BackupSource {
  readonly #port: MessagePort;
  readonly #pending = new Map<number, PendingRequest>();
  #id = 0;
  readonly backlog: Backlog;

  constructor(port: MessagePort, directory: string) {
    this.#port = port;
    this.backlog = new Backlog({
      directory,
      member: {
        entries: (index) => this.#request({ type: "entries", index }),
        overflow: () => this.#request({ type: "overflow" }),
        retainFrom: (index) => port.postMessage({ type: "retain", index } satisfies FromBackup),
      },
      onDiscard: (reason) => port.postMessage({ type: "discarded", reason } satisfies FromBackup),
    });
  }

  entries(index: number): Promise<EntriesPart | null> {
    return this.backlog.entries(index);
  }

  retainFrom(index: number): void {
    this.backlog.retainFrom(index);
  }

  lineage(): Promise<readonly Segment[]> {
    return this.#request({ type: "lineage" });
  }

  lastRequestAt(index: number): Promise<EntryDigest | null> {
    return this.#request({ type: "lastRequest", index });
  }

  proposeNoOp(): Promise<void> {
    return this.#request({ type: "noOp" });
  }

  async snapshot(): Promise<SnapshotStream> {
    return { ...(await this.#request<OpenedSnapshot>({ type: "snapshot" })), chunks: this.#chunks() };
  }

  async *#chunks(): AsyncGenerator<Uint8Array, void> {
    let chunk: Uint8Array | null = null;
    try {
      while ((chunk = await this.#request<Uint8Array | null>({ type: "chunk" })) !== null) yield chunk;
    } finally {
      if (chunk !== null) void this.#request({ type: "drop" });
    }
  }

  /** Sends a request to the main thread. `BackupRequest` documents the result type of each request. */
  #request<T>(request: BackupRequest): Promise<T> {
    const id = this.#id++;
    this.#port.postMessage({ type: "request", id, request } satisfies FromBackup);
    return new Promise((resolve, reject) => {
      this.#pending.set(id, { resolve: resolve as PendingRequest["resolve"], reject });
    });
  }

  handleResponse(response: Exclude<ToBackup, { type: "stop" }>): void {
    const pending = this.#pending.get(response.id)!;
    this.#pending.delete(response.id);
    if (response.type === "response") pending.resolve(response.value);
    else pending.reject(new BackupError(response.error));
  }
}

/** Runs the backup job until the main thread sends "stop". Called by the pool. */
export async function work({ init, port, startFlag }: Flagged<BackupTask>): Promise<void> {
  beginJob(startFlag);
  const { location, environment, member: writer, cluster, intervalMs, retentionMs } = init;
  const member = new MemberProxy(port, init.backlogDir);
  const store = new IsolatedStore(location, { ...init.destination, environment, writer });
  const post = (message: FromBackup): void => port.postMessage(message);
  const job = new BackupJob({
    store,
    source: member,
    cluster,
    intervalMs,
    retentionMs,
    onState: (state) => post({ type: "state", state }),
    onFileProblem: (problem) => post({ type: "corruption", problem }),
    onSnapshotChecked: init.checksSnapshot ? () => post({ type: "checked" }) : undefined,
    randomId: () => randomBytes(historyIdBytes).toString("hex"),
    wallMs: () => Date.now(),
    monotonicMs: () => performance.now(),
    sleep: (milliseconds) => sleep(milliseconds),
  });
  const stopTimeout = new Promise<void>((resolve) => {
    port.on("message", (message: ToBackup) => {
      if (message.type !== "stop") return member.handleResponse(message);
      job.stop();
      setTimeout(resolve, stopMsMax).unref();
    });
  });
  await Promise.race([job.run(), member.backlog.run(), stopTimeout]);
  port.close();
  member.backlog.close();
  // The member starts no other job until this one returns, so there is never more than one store process.
  await store.close();
}
