/**
 * Process-wide metrics: those of prom-client (`process_*`, `nodejs_*`), and those of Go's Prometheus client that
 * prom-client lacks. Each is exported by one thread. Metrics read from /proc are absent on systems other than Linux.
 */
import { readdirSync, readFileSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Registry as PromRegistry } from "prom-client";
import { definitions } from "./definitions.js";
import { EventLoopLag, neverSampleMs } from "./event-loop-lag.js";
import type { Registry } from "./registry.js";

function tryReadFile(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return undefined;
  }
}

/** Returns the bytes received and sent on all interfaces of the process's network namespace. */
function networkBytes(): { received: number; sent: number } | undefined {
  const table = tryReadFile("/proc/self/net/dev");
  if (table === undefined) return undefined;
  let received = 0;
  let sent = 0;
  for (const row of table.split("\n").slice(2)) {
    const columns = row
      .slice(row.indexOf(":") + 1)
      .trim()
      .split(/\s+/);
    received += Number(columns[0] ?? 0);
    sent += Number(columns[8] ?? 0);
  }
  return { received, sent };
}

/** Returns the soft limit on open files: Infinity if it is unlimited, or undefined if it cannot be read. */
export function openFilesMax(): number | undefined {
  const match = /^Max open files\s+(\S+)/m.exec(tryReadFile("/proc/self/limits") ?? "");
  if (!match) return undefined;
  return match[1] === "unlimited" ? Infinity : Number(match[1]);
}

/** Returns the soft limit on the address space, or Infinity if none is known. */
export function addressSpaceBytesMax(): number {
  return Number(/^Max address space\s+(\d+)/m.exec(tryReadFile("/proc/self/limits") ?? "")?.[1] ?? Infinity);
}

function countOpenFiles(): number | undefined {
  try {
    return readdirSync("/proc/self/fd").length;
  } catch {
    return undefined;
  }
}

/**
 * Registers the process metrics that `ProcessMetrics` lacks. Their cost grows with the number of connections and network
 * interfaces, so a member collects them on its HTTP thread.
 */
export function addProcessMetrics(registry: Registry): void {
  const limit = openFilesMax();
  const network = networkBytes();
  if (limit !== undefined) registry.gauge("os_fd_limit").set(limit);
  if (countOpenFiles() !== undefined) {
    const [used, open] = [registry.gauge("os_fd_used"), registry.gauge("process_open_fds")];
    registry.onCollect(() => (used.value = open.value = countOpenFiles() ?? 0));
  }
  if (network) {
    const received = registry.counter("process_network_receive_bytes_total");
    const sent = registry.counter("process_network_transmit_bytes_total");
    registry.onCollect(() => {
      const now = networkBytes() ?? network;
      received.set(now.received);
      sent.set(now.sent);
    });
  }
  const virtual = registry.gauge("process_virtual_memory_max_bytes");
  virtual.set(Math.min(addressSpaceBytesMax(), 2 ** 64));
}

/** Provides prom-client's process metrics as text for `mergeTexts`. Collection starts at construction. */
export class ProcessMetrics {
  /** prom-client is loaded on first use, and only a scrape waits for it. */
  readonly #registry = createDefaultRegistry();

  async text(): Promise<string> {
    const { register, lag } = await this.#registry;
    lag.endPeriod();
    let text = "";
    for (const { name } of register.getMetricsAsArray()) {
      // Together they take milliseconds, for which requests would have to wait.
      await nextTurn();
      text += `${await register.getSingleMetricAsString(name)}\n`;
    }
    return text;
  }
}

async function createDefaultRegistry(): Promise<{ register: PromRegistry; lag: EventLoopLag }> {
  const { collectDefaultMetrics, Registry } = await import("prom-client");
  const register = new Registry();
  collectDefaultMetrics({ register, eventLoopMonitoringPrecision: neverSampleMs });
  register.removeSingleMetric("process_open_fds");
  for (const [name, { help }] of Object.entries(definitions)) {
    const metric = register.getSingleMetric(name);
    if (metric !== undefined) Object.assign(metric, { help });
  }
  return { register, lag: new EventLoopLag(register) };
}
