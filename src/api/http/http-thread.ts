/**
 * The main thread's handle on the HTTP worker. It starts the worker, sends it state updates, responds to its requests
 * and writes its log lines. A worker that cannot be started is started again. If that keeps failing, or if the worker
 * dies, the member must exit.
 *
 * Node aborts if the process exits while a worker has open uWebSockets.js sockets. Call `close` before `process.exit`,
 * or exit in a way that runs no cleanup.
 * Thread: main.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Transferable, Worker } from "node:worker_threads";
import { startThread, type Logger, type ProfileRequest } from "../../platform/base/index.js";
import { gatewayClients } from "../../platform/native/index.js";
import type { GatewayCounts } from "./gateway-counts.js";
import type { ProbeResult } from "./health-checks.js";
import type { CallHistory, ConcurrencyMessage, FromHttpWorker, HttpWorkerData, ToHttpWorker } from "./http-messages.js";
import type { ServerState } from "./server-state.js";
import { Utilization } from "./utilization.js";

export interface HttpThreadOptions {
  readonly data: HttpWorkerData;
  /**
   * Returns the metrics text of every thread except the HTTP thread. `counts` are the gateway's call counts to include.
   */
  readonly metricsTexts: (counts: GatewayCounts) => Promise<readonly string[]>;
  /** Returns the body of /debug/vars. */
  readonly debugVars: () => string;
  /**
   * Returns a JSON-encoded `ThreadProfile` of every thread except the HTTP thread, or an empty array if a profile is
   * already in progress.
   */
  readonly profiles: (request: ProfileRequest) => Promise<readonly string[]>;
  /**
   * Simulates a health check's read before calls are accepted. Returns the error message, or an empty array on success.
   */
  readonly earlyRead: (isSerializable: boolean) => Promise<readonly string[]>;
  /** Called when a call that was handed over has ended. */
  readonly onCallEnded: (callId: number) => void;
  readonly onBusy?: () => void;
  /** Whether to fail if the worker cannot start. By default, the start is repeated until it succeeds. */
  readonly isOptional?: boolean;
  readonly logger: Logger;
  readonly onFailure: (error: Error) => void;
}

/** JSON may be nested 10,000 levels deep, and the decoder is recursive. */
const stackSizeMb = 16;
const historyTimeoutMs = 3000;
const startRetryMs = 1000;
/** Number of queued messages from which the results of probes, which only feed metrics, are dropped. */
const queuedProbesMax = 1000;

export class HttpThread {
  readonly #options: HttpThreadOptions;
  /** Null until the worker has loaded its modules. */
  #worker: Worker | null = null;
  readonly #queued: [ToHttpWorker, Transferable[]][] = [];
  #closed: Promise<unknown> = Promise.resolve();
  /** Resolves once the worker is listening, and rejects if it fails to. */
  readonly listening: Promise<void>;
  #onListening: () => void = () => {};
  #isClosing = false;
  #onFailure: (error: Error) => void = () => {};
  /** Set from the time at which the worker listens until it exits. */
  #utilization: Utilization | undefined;
  /** Callbacks of the pending "inspect" requests, by ID. */
  readonly #inspections = new Map<number, (profiles: readonly string[]) => void>();
  #lastInspectionId = 0;
  /** The calls that the worker has last reported. */
  history: CallHistory | undefined;

  /** Starts the worker. Messages sent before it is listening are queued. */
  constructor(options: HttpThreadOptions) {
    this.#options = options;
    this.listening = new Promise<void>((resolve, reject) => {
      this.#onFailure = reject;
      this.#onListening = () => {
        this.#onFailure = options.onFailure;
        resolve();
      };
    });
    this.#start();
  }

  #start(): void {
    if (this.#isClosing) return;
    const retry = (error: Error): void => {
      if (this.#options.isOptional === true) return this.#fail(error);
      this.#options.logger.warn("failed to start the HTTP thread; retrying", { error: error.message });
      setTimeout(() => this.#start(), startRetryMs).unref();
    };
    try {
      const options = { workerData: this.#options.data, resourceLimits: { stackSizeMb } };
      const worker = startThread("api/http/http.worker.js", options);
      this.#closed = new Promise((resolve) => worker.once("exit", resolve));
      worker.on("message", (message: FromHttpWorker) => this.#receive(message, worker));
      let failure: Error | undefined;
      worker.on("error", (error: Error) => (failure = error));
      // Unlike "error", this event follows all messages of the worker.
      worker.on("exit", (code) => {
        this.#utilization = undefined;
        for (const resolve of this.#inspections.values()) resolve([]);
        failure ??= new Error(`the HTTP thread exited with code ${code}`);
        if (this.#worker === null) retry(failure);
        else this.#fail(failure);
      });
    } catch (error) {
      retry(error as Error);
    }
  }

  #onLoaded(worker: Worker): void {
    this.#worker = worker;
    for (const [message, transfer] of this.#queued.splice(0)) worker.postMessage(message, transfer);
  }

  /** Sends the member's current state to the worker, which then serves health probes and, if `acceptsCalls`, everything else. */
  setState(state: ServerState, acceptsCalls = true): void {
    const message = { kind: "state", state, acceptsCalls } as const;
    const outdated = this.#queued.find(([{ kind }]) => kind === "state");
    if (outdated === undefined) this.#post(message);
    else outdated[0] = message;
  }

  /** Enables or disables the worker's debug logging. */
  set logsDebug(logsDebug: boolean) {
    this.#post({ kind: "logsDebug", logsDebug });
  }

  /** Adds the outcome of a probe that the main thread served to the worker's metrics. */
  recordProbe(result: ProbeResult): void {
    if (this.#queued.length < queuedProbesMax) this.#post({ kind: "probed", result });
  }

  /** Hands over a call or one of its later events. Ownership of `transfer` passes to the worker. */
  handOver(message: ConcurrencyMessage, transfer?: ArrayBuffer): void {
    this.#post(message, transfer === undefined ? [] : [transfer]);
  }

  /** Number of gateway clients that the edge has assigned to the thread. */
  get clients(): number {
    return gatewayClients(this.#options.data.thread ?? 0);
  }

  pollUtilization(): number {
    return this.#utilization?.poll() ?? 0;
  }

  /** Whether the worker owes a report, such as a profile. */
  get isInspected(): boolean {
    return this.#inspections.size > 0;
  }

  /** Fetches `history`, unless the worker is too busy to respond in time. */
  async updateHistory(): Promise<void> {
    await Promise.race([this.#inspect(undefined), delay(historyTimeoutMs, undefined, { ref: false })]);
  }

  /** Returns the worker's JSON-encoded `ThreadProfile`, or an empty array if it cannot be taken. */
  profile(request: ProfileRequest): Promise<readonly string[]> {
    return this.#inspect(request);
  }

  #inspect(profile: ProfileRequest | undefined): Promise<readonly string[]> {
    if (this.#utilization === undefined || this.#isClosing) return Promise.resolve([]);
    const id = ++this.#lastInspectionId;
    this.#post({ kind: "inspect", id, profile });
    return new Promise((resolve) => this.#inspections.set(id, resolve));
  }

  /** Closes the listeners and all connections, and waits for the thread to exit. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#post({ kind: "close" });
    await this.#closed;
  }

  #receive(message: FromHttpWorker, worker: Worker): void {
    switch (message.kind) {
      case "loaded":
        this.#onLoaded(worker);
        break;
      case "listening":
        this.#utilization = new Utilization(message.statFile);
        this.#onListening();
        break;
      case "busy":
        this.#options.onBusy?.();
        break;
      case "report":
        this.history = message.history;
        this.#inspections.get(message.id)?.(message.profiles);
        this.#inspections.delete(message.id);
        break;
      case "metrics":
        void this.#respondWithMetrics(message.id, message.counts);
        break;
      case "vars":
        this.#post({ kind: "texts", id: message.id, texts: [this.#options.debugVars()] });
        break;
      case "profiles":
        void this.#respond(message.id, this.#options.profiles(message.request));
        break;
      case "read":
        void this.#respond(message.id, this.#options.earlyRead(message.isSerializable));
        break;
      case "callEnded":
        this.#options.onCallEnded(message.id);
        break;
      case "log":
        this.#options.logger[message.level](message.message, message.fields);
        break;
      case "failed": {
        const error = new Error(message.message);
        if (message.stack !== undefined) error.stack = message.stack;
        this.#fail(error);
        break;
      }
    }
  }

  #respondWithMetrics(id: number, counts: GatewayCounts): Promise<void> {
    const texts = this.#options.metricsTexts(counts).catch((error: unknown) => {
      this.#options.logger.error("failed to collect metrics from a worker thread", { error });
      return [];
    });
    return this.#respond(id, texts);
  }

  async #respond(id: number, texts: Promise<readonly string[]>): Promise<void> {
    this.#post({ kind: "texts", id, texts: await texts });
  }

  #post(message: ToHttpWorker, transfer: Transferable[] = []): void {
    if (this.#worker === null) this.#queued.push([message, transfer]);
    else this.#worker.postMessage(message, transfer);
  }

  #fail(error: Error): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    this.#onFailure(error);
  }
}
