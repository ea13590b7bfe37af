/**
 * System calls that Node.js lacks. They are implemented in `native/core/src/sys/`.
 *
 * Thread: any.
 */
import { readdirSync, readFileSync } from "node:fs";
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as {
  DirLock: { acquire(path: string): DirLock };
  allowsThreads(count: number): boolean;
  allowsUnixSockets(): boolean;
  forbiddenCalls(): string[];
  exitNow(code: number): never;
  exitOnSignal(signal: number): void;
  installCrashHandler(): void;
  pinSocketToFd(path: string, descriptor: number): void;
  scheduleAsBatch(threadId: number): void;
  sendDatagram(socket: string, datagram: Uint8Array, waitMs: number): boolean;
  sharedLockSeconds(): number;
  sizePools(memoryLimitBytes: number): void;
  usableCores(): number;
  writeBounded(file: number, bytes: Uint8Array, waitMs: number): number;
};

/**
 * An exclusive file lock between processes, as declared in native/addon/src/dir_lock.rs. It is held until it is
 * released or the process exits, even by a crash.
 */
export interface DirLock {
  /** False if the lock was not acquired because another process holds it. */
  readonly held: boolean;
  release(): void;
}

export const DirLock = {
  /** Tries to lock the file at `path`, creating it if necessary. Throws if the file cannot be opened. */
  acquire(path: string): DirLock {
    return native.DirLock.acquire(path);
  },
};

/**
 * Exits with `code` without running any exit handlers, cleanup hooks or library flushes. Use it after a failed disk
 * write: LMDB's cleanup would sync again, and that sync could report success for data that the first one lost.
 */
export const exitNow: (code: number) => never = native.exitNow;

/**
 * The kernel discards a signal for which PID 1, the first process of a container, has no handler. In that process, this
 * replaces the default action of the signals that stop a program: while one has no listener, it causes an exit with
 * status 2, as in a Go program. The handler is native, so it also works while the event loop is blocked.
 *
 * Thread: the main thread.
 */
export function exitOnSignalsAsInit(): void {
  if (process.pid !== 1) return;
  const { signals } = process.getBuiltinModule("node:os").constants;
  for (const signal of ["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM"] as const) {
    const replaceDefault = (): void => {
      if (process.listenerCount(signal) === 0) native.exitOnSignal(signals[signal]);
    };
    replaceDefault();
    // Node restores the default action when the last listener is removed.
    process.on("removeListener", replaceDefault);
  }
}

/**
 * Installs a handler, for all threads, for crashes that are caused by reading the database through LMDB's memory map.
 * An unreadable page, or a corrupt page that makes LMDB crash, then prints a fatal log line to stderr and exits with
 * code 1, instead of killing the process with a bare signal. Call it once, on the main thread, after all other SIGSEGV
 * handlers, including Node's own, are installed.
 */
export const installCrashHandler: () => void = native.installCrashHandler;

/**
 * Makes `/proc/self/fd/<descriptor>` refer to the socket at `path`, and unlinks `path`. The caller must have opened
 * `descriptor` as a placeholder for this purpose. Linux only.
 */
export const pinSocketToFd: (path: string, descriptor: number) => void = native.pinSocketToFd;

/**
 * Lets requests run ahead of V8's compiler and of LMDB's commits on libuv's threads, which would otherwise preempt the
 * thread that woke them for milliseconds. Their priority is not lowered, because requests can come to wait for either.
 *
 * Has no effect before Node.js 24, because the threads have no names.
 */
export function scheduleWorkersAsBatch(): void {
  try {
    for (const id of readdirSync("/proc/self/task")) {
      if (/V8Worker|libuv-worker/.test(readFileSync(`/proc/self/task/${id}/comm`, "latin1")))
        native.scheduleAsBatch(Number(id));
    }
  } catch {
    // /proc is inaccessible, or a thread has just exited. These threads are listed before any that can exit.
  }
}

/** Lets the threads of the request pipeline preempt the calling one, which keeps its share of the CPU. */
export const scheduleThisThreadAsBatch = (): void => native.scheduleAsBatch(0);

/**
 * Returns the number of cores for which to size a thread pool. It follows the CPU affinity, the control group's CPU
 * quota and the memory limit, unless GOMAXPROCS overrides them. It is at least 1, and never changes.
 */
export const usableCores: () => number = native.usableCores;

/** Applies the memory limit to `usableCores`, and limits malloc's arenas. Must be called before any thread is started. */
export const sizePools: (memoryLimitBytes: number) => void = native.sizePools;

/** Returns the estimated CPU time that threads have spent holding the locks of the queues between them. */
export const sharedLockSeconds: () => number = native.sharedLockSeconds;

/** Returns whether the host lets `count` more threads run at once. */
export const allowsThreads: (count: number) => boolean = native.allowsThreads;

/** Returns whether the host lets this process create Unix sockets. */
export const allowsUnixSockets: () => boolean = native.allowsUnixSockets;

/** Returns the names of the system calls that a member needs, but that the host forbids. */
export const forbiddenCalls: () => string[] = native.forbiddenCalls;

/** Maximum time to wait if the service manager's queue is full. */
const managerWaitMs = 5000;

/**
 * Sends a datagram to `socket`, which is a path or `@` followed by an abstract name. Returns false if the socket's
 * queue stays full for `waitMs`, and throws if there is no listener. An empty datagram is not sent; it only checks for
 * a listener.
 */
export const sendDatagram: (socket: string, datagram: Uint8Array, waitMs: number) => boolean = native.sendDatagram;

/** Sends `state`, such as "READY=1", to the socket named by NOTIFY_SOCKET. Throws if it cannot be delivered. */
export function notifyServiceManager(socket: string, state: string): void {
  if (!sendDatagram(socket, Buffer.from(state), managerWaitMs))
    throw new Error("timed out: the service manager is not reading its socket");
}

/**
 * Writes as much as the file descriptor accepts, waiting up to `waitMs` (-1 for no limit) for each 4 KiB. Returns the
 * number of bytes written. A stalled reader of the log output therefore cannot block the server.
 */
export const writeBounded: (file: number, bytes: Uint8Array, waitMs: number) => number = native.writeBounded;
