import assert from "node:assert/strict";
import { test } from "node:test";
import { Metrics } from "../../client/index.js";
import { bottleneckText } from "./check.js";

test("names the component that accounts for most of the write latency", () => {
  const result = { putsPerSecond: 0, slowestS: 0, meanS: 0.01, deviationS: 0, errors: new Map(), clientCpu: 0.1 };
  const flushes = (count: number, seconds: number): Metrics =>
    new Metrics(
      `etcd_disk_wal_fsync_duration_seconds_count ${count}\netcd_disk_wal_fsync_duration_seconds_sum ${seconds}`,
    );
  const before = flushes(100, 50);
  const quick = flushes(200, 50.1);
  assert.match(bottleneckText({ ...result, clientCpu: 0.95 }, before, quick, 0.008), /^etcdctl itself/);
  assert.match(bottleneckText(result, before, quick, 0.008), /^the network: 8\.0ms of 10\.0ms/);
  assert.match(bottleneckText(result, before, flushes(200, 50.8), 0.001), /^the disk: a WAL fsync takes 8\.0ms/);
  assert.match(bottleneckText(result, before, quick, 0.001), /^the CPU: neither the disk \(1\.0ms per fsync\)/);
  assert.match(bottleneckText(result, undefined, undefined, 0.001), /^unknown/);
});
