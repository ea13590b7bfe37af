/**
 * The main thread's handle on the HTTP worker. It starts the worker, sends it state updates, responds to its requests
 * and writes its log lines. If the worker dies, `onFailure` is called once, and the member must exit.
 *
 * Node aborts if the process exits while a worker has open uWebSockets.js sockets. Call `close` before `process.exit`,
 * or exit in a way that runs no cleanup.
 * Thread: main.
 */
import type { Duplex } from "node:stream";
import { MessageChannel, Worker } from "node:worker_threads";
import { copyOf, heapLimits, threadFile, type Logger, type ProfileRequest } from "../../platform/base/index.js";
import { readEvents } from "../call-events.js";
import type { GatewayCounts } from "./gateway-counts.js";
import type { ProbeResult } from "./health-checks.js";
import type { ConcurrencyMessage, FromHttpWorker, HttpWorkerData, ToHttpWorker } from "./http-messages.js";
import type { ServerState } from "./server-state.js";

interface HttpThreadOptions {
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
  readonly logger: Logger;
  readonly onFailure: (error: Error) => void;
}

/** JSON may be nested 10,000 levels deep, and the decoder is recursive. */
const stackSizeMb = 16;

export class HttpThread {
  readonly #options: HttpThreadOptions;
  readonly #worker: Worker;
  readonly #closed: Promise<void>;
  /** Resolves once the worker is listening, and rejects if it fails to. */
  readonly listening: Promise<void>;
  #onListening: () => void = () => {};
  #isClosing = false;
  #onFailure: (error: Error) => void = () => {};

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
    this.#worker = new Worker(threadFile("api/http/http.worker.js"), {
      workerData: options.data,
      resourceLimits: { ...heapLimits(), stackSizeMb },
    });
    this.#closed = new Promise((resolve) => this.#worker.once("exit", () => resolve()));
    this.#worker.on("message", (message: FromHttpWorker) => this.#receive(message));
    this.#worker.on("error", (error: Error) => this.#fail(error));
    this.#worker.on("exit", (code) => this.#fail(new Error(`the HTTP thread exited with code ${code}`)));
  }

  /** Sends the member's current state to the worker, which then serves health probes and, if `acceptsCalls`, everything else. */
  setState(state: ServerState, acceptsCalls = true): void {
    this.#post({ kind: "state", state, acceptsCalls });
  }

  /** Enables or disables the worker's debug logging. */
  set logsDebug(logsDebug: boolean) {
    this.#post({ kind: "logsDebug", logsDebug });
  }

  /** Adds the outcome of a probe that the main thread served to the worker's metrics. */
  recordProbe(result: ProbeResult): void {
    this.#post({ kind: "probed", result });
  }

  /** Hands over a call or one of its later events. Ownership of `transfer` passes to the worker. */
  handOver(message: ConcurrencyMessage, transfer?: ArrayBuffer): void {
    this.#worker.postMessage(message, transfer === undefined ? [] : [transfer]);
  }

  /** Has the worker serve the calls that a peer forwards on `connection`. */
  serveForwarded(connection: Duplex): void {
    const { port1: port, port2 } = new MessageChannel();
    this.#worker.postMessage({ kind: "forwardedCalls", port: port2 } satisfies ToHttpWorker, [port2]);
    // Posting a view would copy its whole buffer.
    readEvents(connection, ({ message, token, user, ...event }) =>
      port.postMessage({ ...event, message: copyOf(message), token: copyOf(token), user: copyOf(user) }),
    );
    port.on("message", (bytes: Uint8Array) => connection.write(bytes, () => port.postMessage(bytes.length)));
    port.once("close", () => connection.destroy());
    connection.once("close", () => port.close());
  }

  /** Closes the listeners and all connections, and waits for the thread to exit. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#post({ kind: "close" });
    await this.#closed;
  }

  #receive(message: FromHttpWorker): void {
    switch (message.kind) {
      case "listening":
        this.#onListening();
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

  #post(message: ToHttpWorker): void {
    this.#worker.postMessage(message);
  }

  #fail(error: Error): void {
    if (this.#isClosing) return;
    this.#isClosing = true;
    this.#onFailure(error);
  }
}
