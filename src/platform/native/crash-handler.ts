/**
 * Reports crashes that are caused by reading the database through LMDB's memory map. See
 * `native/core/src/sys/crash_handler/`.
 *
 * Thread: install it once, on the main thread. It covers all threads.
 */
import { addon } from "./addon.js";

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as { installCrashHandler(): void };

/**
 * Installs the crash handler. An unreadable page, or a corrupt page that makes LMDB crash, then prints a fatal log line
 * to stderr and exits with code 1, instead of killing the process with a bare signal. Call it after all other SIGSEGV
 * handlers, including Node's own, are installed.
 */
export const installCrashHandler: () => void = native.installCrashHandler;
