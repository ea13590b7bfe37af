/**
 * Maintenance of the audit log, which native code writes: its metrics, warnings about dropped lines, removal of old
 * files, and the final flush. Thread: main.
 */
import { cleanUpRotatedFiles, type Logger } from "../platform/base/index.js";
import type { Config } from "../platform/config/index.js";
import { registry } from "../platform/metrics/index.js";
import { auditCounts, closeAudit } from "../platform/native/index.js";
import { auditRotation } from "./audit-rules.js";

const maintenanceIntervalMs = 60_000;
/** How long a shutdown waits for the destination. The whole shutdown has one second. */
const flushMsMax = 400;

export class AuditLog {
  readonly #config: Config;
  readonly #logger: Logger;
  readonly #timer: NodeJS.Timeout;
  #reportedDrops = 0;
  #isPruning = false;

  constructor(config: Config, logger: Logger) {
    this.#config = config;
    this.#logger = logger;
    const written = registry.counter("etcd_audit_lines_total");
    const dropped = registry.counter("etcd_audit_lines_dropped_total");
    registry.onCollect(() => ([written.value, dropped.value] = auditCounts()));
    this.#timer = setInterval(() => {
      this.#reportDrops();
      void this.#prune();
    }, maintenanceIntervalMs).unref();
  }

  /** Call after the edge and the gateway have ended their calls. */
  close(): void {
    clearInterval(this.#timer);
    closeAudit(flushMsMax);
    this.#reportDrops();
  }

  #reportDrops(): void {
    const [, dropped] = auditCounts();
    if (dropped === this.#reportedDrops) return;
    this.#logger.warn("dropped audit log lines: the destination is too slow or not writable", {
      "audit-log": this.#config.auditLog,
      dropped: dropped - this.#reportedDrops,
    });
    this.#reportedDrops = dropped;
  }

  /** Runs once at a time, so that a hung file system cannot occupy all of libuv's threads. */
  async #prune(): Promise<void> {
    if (this.#isPruning) return;
    this.#isPruning = true;
    try {
      await cleanUpRotatedFiles(this.#config.auditLog, auditRotation(this.#config));
    } catch (error) {
      this.#logger.warn("failed to prune rotated audit logs", { error: (error as Error).message });
    } finally {
      this.#isPruning = false;
    }
  }
}
