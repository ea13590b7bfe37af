/** The metrics of automatic maintenance. They exist only on members with --auto-maintenance. */
import type { Registry, Value } from "../../platform/metrics/index.js";

export class MaintenanceMetrics {
  readonly #successes: Value;
  readonly #failures: Value;
  readonly #disarms: Value;
  readonly #blocked: Value;

  constructor(registry: Registry) {
    const defragmentations = registry.counterVector("etcd_auto_maintenance_defragmentations_total");
    this.#successes = defragmentations.with({ result: "success" });
    this.#failures = defragmentations.with({ result: "failure" });
    this.#disarms = registry.counter("etcd_auto_maintenance_disarms_total");
    this.#blocked = registry.gauge("etcd_auto_maintenance_blocked");
  }

  defragmented(isSuccess: boolean): void {
    (isSuccess ? this.#successes : this.#failures).inc();
  }

  disarmed(): void {
    this.#disarms.inc();
  }

  setBlocked(isBlocked: boolean): void {
    this.#blocked.set(isBlocked ? 1 : 0);
  }
}
