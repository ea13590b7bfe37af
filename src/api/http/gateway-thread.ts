/**
 * One of the further threads of the JSON gateway, with its socket and mailbox. It runs the same worker as the HTTP
 * thread, but the edge sends it only the gateway's requests.
 * Invariant: each worker continues the counters and call IDs of the previous one, so that metrics never decrease, and a
 * late reply never matches a new call.
 * Thread: main.
 */
import { bufferBytes } from "../../platform/base/index.js";
import { Mailbox, setGatewayMailbox, setGatewaySocket } from "../../platform/native/index.js";
import { EdgeSocket } from "../edge-socket.js";
import type { GatewayCounts } from "./gateway-counts.js";
import type { PooledThread, ThreadState } from "./gateway-pool.js";
import type { CallHistory, HttpWorkerData } from "./http-messages.js";
import type { HttpThread } from "./http-thread.js";

/** The parameters in which this thread's worker differs from that of the HTTP thread. */
export type GatewayThreadData = Pick<HttpWorkerData, "thread" | "history" | "socketPath" | "mailboxHandle">;

export class GatewayThread implements PooledThread {
  state: ThreadState = "stopped";
  worker: HttpThread | undefined;
  readonly #number: number;
  readonly #startWorker: (data: GatewayThreadData) => HttpThread;
  #socket: EdgeSocket | undefined;
  #mailbox: Mailbox | undefined;
  #history: CallHistory | undefined;
  #stopped = Promise.resolve();

  constructor(number: number, startWorker: (data: GatewayThreadData) => HttpThread) {
    this.#number = number;
    this.#startWorker = startWorker;
  }

  get clients(): number {
    return this.worker?.clients ?? 0;
  }

  get isInspected(): boolean {
    return this.worker?.isInspected === true;
  }

  pollUtilization(): number {
    return this.worker?.pollUtilization() ?? 0;
  }

  /** Returns the counts of all calls so far, or undefined if the thread has never run. */
  async counts(): Promise<GatewayCounts | undefined> {
    const { worker } = this;
    await worker?.updateHistory();
    return (worker?.history ?? this.#history)?.counts;
  }

  async open(): Promise<void> {
    try {
      if (this.state === "stopped") await this.#start();
    } catch (error) {
      await this.stop();
      throw error;
    }
    if (this.state === "stopping") return;
    this.state = "open";
    // Loading the modules is not load from clients.
    this.pollUtilization();
    setGatewaySocket(this.#number, this.#socket!.path);
  }

  drain(): void {
    this.state = "draining";
    setGatewaySocket(this.#number, null);
  }

  stop(): Promise<void> {
    if (this.state !== "stopped" && this.state !== "stopping") this.#stopped = this.#stop();
    return this.#stopped;
  }

  async #start(): Promise<void> {
    this.state = "starting";
    const socket = (this.#socket = EdgeSocket.inMemory());
    const { handle } = (this.#mailbox = new Mailbox(bufferBytes("gatewayMailbox")));
    setGatewayMailbox(handle, this.#number);
    const socketPath = socket.prepareListen();
    this.worker = this.#startWorker({
      thread: this.#number,
      history: this.#history,
      socketPath,
      mailboxHandle: handle,
    });
    await this.worker.listening;
    if (this.state === "starting") socket.ready();
  }

  async #stop(): Promise<void> {
    this.drain();
    this.state = "stopping";
    await this.worker?.close();
    this.#history = this.worker?.history ?? this.#history;
    setGatewayMailbox(null, this.#number);
    this.#mailbox?.close();
    this.#socket?.close();
    this.worker = this.#mailbox = this.#socket = undefined;
    this.state = "stopped";
  }
}
