/** Runs members under the smallest memory limit, and measures their peak use. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { anonymousMemoryBytes, Cluster, MemoryCgroup, ourCommand, withMockLimits } from "../support/index.js";

const mib = 2 ** 20;
export const limitBytes = 256 * mib;
/** With these, a request waits for 25 s before it times out, and a slow member causes no election. */
const patientFlags = ["--election-timeout=10000", "--quota-backend-bytes=8000000000"];

/** Starts a cluster whose members each have the limit. `peakBytes` returns the most that any of them has used. */
export async function limitedCluster(
  t: TestContext,
  size: number,
  options: Parameters<typeof Cluster.start>[2] = {},
): Promise<{ cluster: Cluster; peakBytes: () => number }> {
  const groups = Array.from({ length: size }, () => MemoryCgroup.create(limitBytes));
  t.diagnostic(groups.includes(null) ? "the limit is mocked" : "the kernel enforces the limit");
  const commands = groups.map(
    (group) => group?.wrap(ourCommand()) ?? withMockLimits({ memoryBytes: limitBytes }, ourCommand()),
  );
  const starting = Cluster.start(commands, patientFlags, options);
  t.after(async () => {
    await starting.then((cluster) => cluster.stop()).catch(() => {});
    for (const group of groups) group?.remove();
  });
  const cluster = await starting;
  let peak = 0;
  const sampler = setInterval(() => {
    try {
      for (const { member } of cluster.members)
        if (member !== null) peak = Math.max(peak, anonymousMemoryBytes(member.pid));
    } catch {
      // The member has exited.
      peak = Infinity;
    }
  }, 10);
  cluster.onStop(() => clearInterval(sampler));
  return { cluster, peakBytes: () => peak };
}

export function assertWithinLimit(t: TestContext, peakBytes: number): void {
  t.diagnostic(`peak: ${Math.round(peakBytes / mib)} MiB`);
  assert.ok(peakBytes < 0.9 * limitBytes, `a member has used ${peakBytes / mib} MiB, or has exited`);
}
