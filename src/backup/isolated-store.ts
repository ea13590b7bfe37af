/**
 * A backup store whose I/O runs in a child process.
 *
 * File I/O and DNS lookups use libuv's thread pool, which all threads of a process share with LMDB's commits. A call that
 * is blocked on a hung mount cannot be cancelled, but a process can be killed.
 * Invariant: at most one store process exists. A killed process is replaced only after it has exited.
 * Thread: backup.
 */
import { fork, type ChildProcess } from "node:child_process";
import { threadFile } from "../platform/base/index.js";
import { BackupError } from "./backup-error.js";
import type { BackupStore, StoreOptions } from "./backup-store.js";
import { StoreTimeoutError } from "./store-errors.js";
import { errorOf, type FromStoreProcess, type StoreRequest, type ToStoreProcess } from "./store-messages.js";

/** Time limit for one request. The S3 store has shorter timeouts of its own, and retries within this limit. */
const requestMsMax = { directory: 60_000, s3: 300_000 };
/** Number of characters of the process's standard error that are kept to explain a crash. */
const stderrLengthMax = 1000;

interface PendingRequest {
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: Error) => void;
}

class StoreProcess {
  /** Resolves when the process has exited, or has failed to start. */
  readonly exited: Promise<void>;
  /** The reason why the process no longer accepts requests, or null while it does. */
  #failure: Error | null = null;
  readonly #child: ChildProcess;
  readonly #pending = new Map<number, PendingRequest>();
  #nextId = 0;
  #stderr = "";

  constructor(location: string, options: StoreOptions) {
    const child = fork(threadFile("backup/store.worker.js"), [], {
      // Standard error is kept to explain a crash, which the SDK's notice would obscure.
      env: { MALLOC_ARENA_MAX: "2", ...options.environment, AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED: "true" },
      execArgv: [],
      serialization: "advanced",
      stdio: ["ignore", "ignore", "pipe", "ipc"],
      // In its own process group, so that credential helpers are killed with it.
      detached: true,
    });
    this.#child = child;
    child.stderr?.on(
      "data",
      (text: Buffer) => (this.#stderr = `${this.#stderr}${text.toString()}`.slice(-stderrLengthMax)),
    );
    child.on("message", (response: FromStoreProcess) => this.#handleResponse(response));
    this.exited = new Promise((resolve) => {
      const onExit = (reason: string): void => {
        this.kill(new BackupError(`the backup store process ${reason}`));
        resolve();
      };
      child.on("error", (error) => onExit(`failed to start: ${error.message}`));
      child.on("exit", (code, signal) => onExit(`exited with ${signal ?? code} ${this.#stderr}`.trim()));
    });
    this.#send({ type: "open", location, options });
  }

  request(request: StoreRequest): Promise<unknown> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    const id = this.#nextId++;
    this.#send({ type: "request", id, request });
    return new Promise((resolve, reject) => this.#pending.set(id, { resolve, reject }));
  }

  /** Kills the process group, and fails all pending and later requests with `failure`. */
  kill(failure: Error): void {
    if (this.#failure !== null) return;
    this.#failure = failure;
    for (const { reject } of this.#pending.values()) reject(failure);
    this.#pending.clear();
    try {
      if (this.#child.pid !== undefined) process.kill(-this.#child.pid, "SIGKILL");
    } catch {
      // Every process of the group has already exited.
    }
  }

  #send(message: ToStoreProcess): void {
    // A broken channel is reported by the "exit" or "error" event.
    if (this.#child.connected) this.#child.send(message, () => {});
  }

  #handleResponse(response: FromStoreProcess): void {
    const pending = this.#pending.get(response.id);
    this.#pending.delete(response.id);
    if ("value" in response) return pending?.resolve(response.value);
    const error = errorOf(response.failure);
    pending?.reject(error);
    if (error instanceof StoreTimeoutError) this.kill(error);
  }
}

export class IsolatedStore implements BackupStore {
  readonly #location: string;
  readonly #options: StoreOptions;
  readonly #requestMsMax: number;
  /** Null before the first request, and after the process has exited. */
  #process: StoreProcess | null = null;
  #nextStream = 0;
  #isClosed = false;

  constructor(location: string, options: StoreOptions) {
    this.#location = location;
    this.#options = options;
    this.#requestMsMax = requestMsMax[location.startsWith("s3://") ? "s3" : "directory"];
  }

  async list(): Promise<string[]> {
    return (await this.#request(this.#current(), { type: "list" })) as string[];
  }

  async *read(name: string): AsyncGenerator<Uint8Array, void> {
    const [child, stream] = [this.#current(), this.#nextStream++];
    let isAtEnd = false;
    try {
      for (;;) {
        const chunk = (await this.#request(child, { type: "read", stream, name })) as Uint8Array | null;
        isAtEnd = chunk === null;
        if (chunk === null) return;
        yield chunk;
      }
    } finally {
      if (!isAtEnd) await this.#cancel(child, stream);
    }
  }

  /**
   * Always starts to iterate over `chunks`, even if the destination is unusable. The source of a snapshot releases its
   * read transaction only when the iteration ends.
   */
  async write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const stream = this.#nextStream++;
    let child: StoreProcess | undefined;
    try {
      for await (const chunk of chunks)
        await this.#request((child ??= this.#current()), { type: "write", stream, name, chunk });
    } catch (error) {
      if (child !== undefined) await this.#cancel(child, stream);
      throw error;
    }
    await this.#request(child ?? this.#current(), { type: "write", stream, name, chunk: null });
  }

  async remove(name: string): Promise<void> {
    await this.#request(this.#current(), { type: "remove", name });
  }

  /** Fails all operations in flight. Resolves when the process has exited, which some hung mounts delay indefinitely. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#process?.kill(new BackupError("the backup store is closed"));
    await this.#process?.exited;
  }

  /** Returns the process for a new operation. Until a killed process has exited, it rejects all requests. */
  #current(): StoreProcess {
    if (this.#isClosed) throw new BackupError("the backup store is closed");
    if (this.#process === null) {
      this.#process = new StoreProcess(this.#location, this.#options);
      void this.#process.exited.then(() => (this.#process = null));
    }
    return this.#process;
  }

  async #request(child: StoreProcess, request: StoreRequest): Promise<unknown> {
    const timer = setTimeout(() => {
      child.kill(new StoreTimeoutError(`${this.#location} did not respond within ${this.#requestMsMax / 1000} s`));
    }, this.#requestMsMax);
    try {
      return await child.request(request);
    } finally {
      clearTimeout(timer);
    }
  }

  async #cancel(child: StoreProcess, stream: number): Promise<void> {
    // This fails only if the child process has exited, in which case its open file is closed too.
    await this.#request(child, { type: "cancel", stream }).catch(() => {});
  }
}
