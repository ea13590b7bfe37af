/** Assembles the handlers of the health probes: /health, /livez and /readyz. Thread: HTTP, or main until that listens. */
import { AlarmBoard } from "../../platform/base/index.js";
import type { Handler } from "./exchange.js";
import { healthCheckHandlers } from "./health-checks.js";
import { HealthHandler, type HealthOptions } from "./health.js";
import type { ServerState } from "./server-state.js";

/** The paths of the probes. /livez and /readyz also have one subpath for each check. */
export const probePaths: readonly string[] = ["/health", "/livez", "/readyz"];

export function isProbePath(path: string): boolean {
  return probePaths.some((probe) => path.startsWith(probe) && (path[probe.length] ?? "/") === "/");
}

/** Returns the handlers by path. `alarmBoard` is the shared memory of the `AlarmBoard`. */
export function probeHandlers(options: HealthOptions, alarmBoard: SharedArrayBuffer): ReadonlyMap<string, Handler> {
  const board = new AlarmBoard(alarmBoard);
  // The alarms in shared memory may be newer than the last state update.
  const state = (): ServerState => {
    const last = options.state();
    return { ...last, alarms: [...board.read(), ...last.alarms.filter((alarm) => !AlarmBoard.holds(alarm))] };
  };
  const health = new HealthHandler({ ...options, state });
  return new Map<string, Handler>([
    ["/health", (request) => health.handle(request)],
    ...healthCheckHandlers({ ...options, state }),
  ]);
}
