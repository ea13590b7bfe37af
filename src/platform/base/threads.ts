/** Threads: their files, and their names for `top -H` and profilers. */
import { writeFileSync } from "node:fs";
import { MessageChannel, type MessagePort, Worker, workerData } from "node:worker_threads";

/**
 * Resolves a worker's entry point, such as "apply/apply.worker.js": under dist/src/ when this module runs unbundled, and
 * under dist/bundle/ when it is part of a bundle, which is one directory deep (scripts/bundle.ts).
 */
export function threadFile(path: string): URL {
  const root = import.meta.url.endsWith("/platform/base/threads.js") ? "../../" : "../";
  return new URL(root + path, import.meta.url);
}

/** For the heap of each thread but main's, which the launcher sets (scripts/etcd.sh): 2 MiB for young objects, as there. */
export const heapLimits = { maxYoungGenerationSizeMb: 6 } as const;

/** A thread that loads its modules, and then waits for what it works on. */
interface WaitingThread {
  readonly worker: Worker;
  /** Gives it that, which it gets by `threadTask`. */
  readonly start: (task: unknown) => void;
}

function newThread(path: string, name: string): WaitingThread {
  const { port1, port2 } = new MessageChannel();
  const options = { name, workerData: port2, transferList: [port2], resourceLimits: heapLimits };
  return { worker: new Worker(threadFile(path), options), start: (task) => port1.postMessage(task) };
}

/** Threads that were begun and not taken yet, by their file: held by the process, as bundles share no modules. */
const prestarted: Map<string, WaitingThread> = ((process as unknown as Record<symbol, Map<string, WaitingThread>>)[
  Symbol.for("etcd-ts.threads")
] ??= new Map());

/** Begins a thread that will be taken later, so that it loads its modules while this thread loads its own. */
export function prestartThread(path: string, name: string): void {
  prestarted.set(path, newThread(path, name));
}

/** The thread that was begun, or a new one. */
export function acquireThread(path: string, name: string): WaitingThread {
  const thread = prestarted.get(path) ?? newThread(path, name);
  prestarted.delete(path);
  return thread;
}

/** On such a thread: resolves to what it works on. */
export function threadTask<T>(): Promise<T> {
  const port = workerData as MessagePort;
  return new Promise((resolve) => {
    port.once("message", (task: T) => {
      port.close();
      resolve(task);
    });
  });
}

/** Gives the calling thread a name of at most 15 bytes where the system keeps one (Linux). */
export function nameThread(name: string): void {
  try {
    writeFileSync("/proc/thread-self/comm", name);
  } catch {
    // Elsewhere threads go without a name.
  }
}
