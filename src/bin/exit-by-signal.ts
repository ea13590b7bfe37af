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
