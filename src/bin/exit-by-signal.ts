/**
 * Terminates the process by a signal's default action, so that its parent sees the cause. Signals have no default
 * action for PID 1, so that case exits immediately instead: a normal exit could block on a hung disk.
 */
import { exitNow } from "../platform/native/index.js";

export function exitBySignal(signal: NodeJS.Signals): void {
  if (process.pid === 1) exitNow(0);
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}
