/** Worker thread helpers: entry point paths, early startup, and thread names for `top -H` and profilers. */
import { realpathSync, writeFileSync } from "node:fs";
import {
  MessageChannel,
  type MessagePort,
  type ResourceLimits,
  Worker,
  workerData,
  type WorkerOptions,
} from "node:worker_threads";
import { memoryBudget } from "./memory-budget.js";
import { checkWritableMemory, writableBytesLeft } from "./writable-memory.js";

/**
 * Space for the machine code of one thread, which needs a few MiB. In Node.js 24, the default is 512 MiB, and all of
 * it is mapped as writable.
 */
const codeRangeSizeMb = 64;
/** Upper estimate of the writable memory that a new thread maps: its code range, its stack and its first heap pages. */
const threadBytes = (codeRangeSizeMb + 64) * 2 ** 20;

/** Throws unless `count` more threads can reserve their memory. V8 would abort the process instead of failing one. */
export const checkRoomForThreads = (count: number): void => checkWritableMemory(count * threadBytes);

/**
 * Resolves a worker's entry point, such as "apply/apply.worker.js": under dist/src/ when this module runs unbundled, and
 * under dist/bundle/ when it is part of a bundle, which is one directory deep (scripts/bundle.ts).
 */
export function threadFile(path: string): URL {
  const root = import.meta.url.endsWith("/platform/base/threads.js") ? "../../" : "../";
  return new URL(root + path, import.meta.url);
}

/**
 * Returns the heap limits for a worker thread. They give a 2 MiB semi-space, which scripts/node-settings.conf also sets
 * for the main thread.
 */
export function heapLimits(): ResourceLimits {
  const { heapBytesMax } = memoryBudget();
  const oldGeneration = heapBytesMax === Infinity ? {} : { maxOldGenerationSizeMb: Math.floor(heapBytesMax / 2 ** 20) };
  return { maxYoungGenerationSizeMb: 6, codeRangeSizeMb, ...oldGeneration };
}

/**
 * Leaves the working directory if it has been removed, because Node.js cannot start a thread without one. Relative paths
 * must continue to lead nowhere, so the new one is a directory in which no file can be created. Thread: main.
 */
export function leaveRemovedDirectory(): void {
  try {
    // `process.cwd` would return a cached result.
    realpathSync.native(".");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") process.chdir("/proc/thread-self");
  }
}

/** Starts a worker thread at an entry point of `threadFile`. Throws if the system cannot create a thread. */
export function startThread(path: string, options: WorkerOptions = {}): Worker {
  checkRoomForThreads(1);
  leaveRemovedDirectory();
  return new Worker(threadFile(path), { ...options, resourceLimits: { ...heapLimits(), ...options.resourceLimits } });
}

/** A worker thread that loads its modules and then waits for its task. */
interface WaitingThread {
  readonly worker: Worker;
  /** Sends the task, which the thread receives from `threadTask`. */
  readonly start: (task: unknown) => void;
}

function newThread(path: string, name: string): WaitingThread {
  const { port1, port2 } = new MessageChannel();
  const worker = startThread(path, { name, workerData: port2, transferList: [port2] });
  return { worker, start: (task) => port1.postMessage(task) };
}

/**
 * Prestarted threads that have not been claimed yet, by entry point. The map is stored on `process`, because bundles do
 * not share module state.
 */
const prestarted: Map<string, WaitingThread> = ((process as unknown as Record<symbol, Map<string, WaitingThread>>)[
  Symbol.for("etcd-ts.threads")
] ??= new Map());

/** Starts a thread for a later `acquireThread`, so that it loads its modules while the calling thread loads its own. */
export function prestartThread(path: string, name: string): void {
  if (writableBytesLeft() >= threadBytes) prestarted.set(path, newThread(path, name));
}

/** Returns the prestarted thread for `path`, or starts a new one. */
export function acquireThread(path: string, name: string): WaitingThread {
  const thread = prestarted.get(path) ?? newThread(path, name);
  prestarted.delete(path);
  return thread;
}

/** Called on the worker thread. Resolves to the task that was passed to `WaitingThread.start`. */
export function threadTask<T>(): Promise<T> {
  const port = workerData as MessagePort;
  return new Promise((resolve) => {
    port.once("message", (task: T) => {
      port.close();
      resolve(task);
    });
  });
}

/** Sets the calling thread's name, of at most 15 bytes. Has an effect only on Linux. */
export function nameThread(name: string): void {
  try {
    writeFileSync("/proc/thread-self/comm", name);
  } catch {
    // On other systems the thread stays unnamed.
  }
}
