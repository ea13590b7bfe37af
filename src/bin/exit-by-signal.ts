/**
 * Ends the process by a signal's own effect, so that its parent sees why. As PID 1 that has none, and an ordinary exit
 * would wait for a disk that hangs.
 */
import { exitNow } from "../platform/native/index.js";

export function exitBySignal(signal: NodeJS.Signals): void {
  if (process.pid === 1) exitNow(0);
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}
