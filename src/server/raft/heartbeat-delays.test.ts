import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger, type Logger } from "../../platform/base/index.js";
import { HeartbeatDelays } from "./heartbeat-delays.js";

test("counts a heartbeat as late after two intervals, once per follower", () => {
  const lines: Readonly<Record<string, unknown>>[] = [];
  const logger: Logger = { ...silentLogger, warn: (_message, fields = {}) => void lines.push(fields) };
  const delays = new HeartbeatDelays(100, logger);
  const followers = (): bigint[] => [2n, 3n];
  delays.sent(0, followers);
  delays.sent(200, followers);
  delays.sent(1000, null);
  delays.sent(5000, followers);
  assert.equal(delays.count, 0, "each heartbeat was on time or the first of a leadership");
  delays.sent(5201.5, followers);
  assert.equal(delays.count, 2);
  assert.deepEqual(lines[0], {
    to: "2",
    "heartbeat-interval": "100ms",
    "expected-duration": "200ms",
    "exceeded-duration": "1.5ms",
  });
});
