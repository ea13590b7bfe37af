/** Tests the log output and the metrics that follow a peer's connection status. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger, type LogFields } from "../platform/base/index.js";
import { checkTable } from "../platform/base/table.test-support.js";
import { Registry } from "../platform/metrics/index.js";
import { PeerMetrics } from "./metrics.js";
import { PeerStatus } from "./peer-status.js";

class Harness {
  now = 0;
  readonly lines: string[] = [];
  readonly #registry = new Registry();
  readonly #metrics = new PeerMetrics(this.#registry);

  newStatus(): PeerStatus {
    const note = (level: string) => (message: string, fields?: LogFields) =>
      void this.lines.push(`${level}: ${message} ${JSON.stringify(fields)}`);
    const logger = { ...silentLogger, debug: note("debug"), info: note("info"), warn: note("warn") };
    return new PeerStatus({ localId: 10n, id: 11n, logger, metrics: this.#metrics, nowMs: () => this.now });
  }

  /** The values of the gauge and of the counter, with null for an absent series. */
  get values(): (string | null)[] {
    return ["active_peers", "disconnected_peers_total"].map(
      (name) =>
        new RegExp(`^etcd_network_${name}\\{Local="a",Remote="b"\\} (.*)`, "m").exec(this.#registry.text())?.[1] ??
        null,
    );
  }
}

test("logs and counts changes of status as in the table", () =>
  checkTable("peer/peer-status", (input) => {
    const harness = new Harness();
    const status = harness.newStatus();
    for (const event of input.split(" ")) {
      harness.lines.length = 0;
      if (event === "activate" || event === "stop") status[event]();
      else status.deactivate(event, "pipeline", "reset");
      harness.now++;
    }
    return [[status.activeSince, ...harness.values].map(String).join(" "), ...harness.lines].join("\n");
  }));

test("a stopped status stays inactive, and leaves the gauge to its replacement", () => {
  const harness = new Harness();
  const [old, replacement] = [harness.newStatus(), harness.newStatus()];
  old.activate();
  replacement.activate();
  old.stop();
  old.activate();
  assert.deepEqual([old.activeSince, ...harness.values], [null, "1", "1"]);
  assert.equal(harness.lines.length, 2);
});
