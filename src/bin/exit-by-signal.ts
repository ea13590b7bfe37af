/**
 * Ends the process after a signal, as etcd does. Signals have no default action for PID 1, the first process of a
 * container, so that process exits with a status instead. It exits immediately: a normal exit could block on a hung
 * disk.
 */
import { exitNow } from "../platform/native/index.js";

/** The status with which a Go program that is PID 1 exits on a signal that it does not handle. */
const unhandledStatus = 2;

/**
 * Terminates the process by a signal's default action, so that its parent sees the cause. `isHandledByEtcd` says whether
 * etcd would shut down gracefully at this point, which only a member that has become ready does.
 */
export function exitBySignal(signal: NodeJS.Signals, isHandledByEtcd = false): void {
  if (process.pid === 1) exitNow(isHandledByEtcd ? 0 : unhandledStatus);
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}

/** Makes SIGHUP and SIGQUIT end the process if it is PID 1, as their default action does for any other process. */
export function exitOnFatalSignalsAsInit(): void {
  if (process.pid !== 1) return;
  // A listener for SIGHUP means that it is ignored, as under nohup (see process.ts).
  for (const signal of ["SIGHUP", "SIGQUIT"] as const)
    if (process.listenerCount(signal) === 0) process.on(signal, () => exitNow(unhandledStatus));
}
