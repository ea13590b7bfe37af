/**
 * A control for stalls: a thread that only sleeps, and syncs one block of a small file. If it stalls together with the
 * updates, the cause is in the machine or its disk rather than in a lock or a queue of the member.
 */
import { appendFileSync, fdatasyncSync, openSync, writeSync } from "node:fs";
import { isMainThread, Worker, workerData } from "node:worker_threads";

interface ControlOptions {
  /** The file to sync, which is created. */
  readonly path: string;
  /** Receives a JSON line for each sleep or sync that is delayed by more than `slowMs`. */
  readonly slowFile: string;
  readonly slowMs: number;
}

const sleepMs = 20;

/** Starts the control. The caller terminates it. */
export function startControl(options: ControlOptions): Worker {
  return new Worker(new URL(import.meta.url), { workerData: options });
}

function runControl({ path, slowFile, slowMs }: ControlOptions): never {
  const time = (control: "sleep" | "sync", expectedMs: number, step: () => void): void => {
    const dueMs = Date.now() + expectedMs;
    step();
    const record = { control, due: new Date(dueMs).toISOString(), dueMs, latencyMs: Date.now() - dueMs };
    if (record.latencyMs > slowMs) appendFileSync(slowFile, `${JSON.stringify(record)}\n`);
  };
  const file = openSync(path, "w");
  const block = new Uint8Array(4096);
  const neverNotified = new Int32Array(new SharedArrayBuffer(4));
  for (;;) {
    time("sleep", sleepMs, () => void Atomics.wait(neverNotified, 0, 0, sleepMs));
    time("sync", 0, () => {
      writeSync(file, block, 0, block.length, 0);
      fdatasyncSync(file);
    });
  }
}

if (!isMainThread) runControl(workerData as ControlOptions);
