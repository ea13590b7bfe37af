import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { collectGarbage, releaseMemory } from "./index.js";

/** Worker code that loads the addon and posts a message after each major garbage collection (kind 4). */
const code = `
  import { parentPort } from "node:worker_threads";
  import { PerformanceObserver } from "node:perf_hooks";
  const { collectGarbage } = await import(${JSON.stringify(new URL("index.js", import.meta.url).href)});
  new PerformanceObserver((list) => {
    if (list.getEntries().some((entry) => entry.detail.kind === 4)) parentPort.postMessage("collected");
  }).observe({ entryTypes: ["gc"] });
  parentPort.on("message", (what) => (what === "collect" ? collectGarbage() : parentPort.close()));
  parentPort.postMessage("ready");
`;

async function startThread(): Promise<{ worker: Worker; waitForMessage: (what: string) => Promise<void> }> {
  const worker = new Worker(new URL(`data:text/javascript,${encodeURIComponent(code)}`));
  const waitForMessage = async (what: string): Promise<void> => {
    for (;;) if (((await once(worker, "message")) as [string])[0] === what) return;
  };
  await waitForMessage("ready");
  return { worker, waitForMessage };
}

test(
  "collectGarbage collects the heaps of all running threads, and skips exited ones",
  { timeout: 600_000 },
  async () => {
    const [idle, requester] = [await startThread(), await startThread()];
    const collected = idle.waitForMessage("collected");
    requester.worker.postMessage("collect");
    await collected;
    idle.worker.postMessage("end");
    await once(idle.worker, "exit");
    const again = requester.waitForMessage("collected");
    requester.worker.postMessage("collect");
    await again;
    requester.worker.postMessage("end");
    await once(requester.worker, "exit");
  },
);

/** Returns resident memory in KiB, either file-backed ("RssFile") or anonymous ("RssAnon"). */
function residentKib(kind: "RssFile" | "RssAnon"): number {
  const status = readFileSync("/proc/self/status", "latin1");
  return Number(new RegExp(`^${kind}:\\s+(\\d+) kB`, "m").exec(status)![1]);
}

const hasGlibc = process.platform === "linux" && !readFileSync("/proc/self/maps", "latin1").includes("musl");

test(
  "releaseMemory returns unused memory to the system",
  { skip: !hasGlibc && "requires Linux with glibc" },
  async () => {
    const program = residentKib("RssFile");
    await releaseMemory();
    assert.ok(residentKib("RssFile") + 4096 < program, "pages of the Node executable were released");

    // Keep every sixteenth block, so that `free` alone cannot return the memory in between.
    let blocks = Array.from({ length: 64_000 }, () => Buffer.allocUnsafeSlow(1000).fill(1));
    const full = residentKib("RssAnon");
    blocks = blocks.filter((_, i) => i % 16 === 0);
    // The garbage collector frees the blocks asynchronously.
    for (let rounds = 0; rounds < 1000 && residentKib("RssAnon") + 32_768 > full; rounds++) {
      collectGarbage();
      await turn();
      await releaseMemory();
    }
    assert.ok(residentKib("RssAnon") + 32_768 <= full);
    assert.ok(blocks.every((block) => block.every((byte) => byte === 1)));
  },
);
