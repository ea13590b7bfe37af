/**
 * Measures what the kernel and the disk alone charge for a load, with three members that only move its bytes. See
 * native/loadgen/src/move_bytes.
 */
import type { BenchOptions } from "./options.js";
import { programPath, runForOutput } from "./programs.js";

/** The generator's arguments that correspond to each scenario or workload. */
const loads: Readonly<Record<string, readonly string[]>> = {
  "put-200": ["value-bytes=256", "rate=200"],
  "put-2k": ["value-bytes=256", "rate=2000"],
  "put-10k": ["value-bytes=256", "rate=10000"],
  "value-10kb": ["value-bytes=10000", "in-flight=32"],
  "value-100kb": ["value-bytes=100000", "in-flight=32"],
  "value-1mb": ["value-bytes=1000000", "in-flight=32"],
  "kube-apiserver": ["value-bytes=6000", "rate=100"],
};
const measureMs = 4000;
const graceMs = 120_000;

/** Puts per second (`rate`), latencies in ms (`mean`, `p50`, `p99`), and the members' CPU per put in µs (`cpu`). */
export type MovedBytes = Readonly<Record<string, number>>;

/** Returns the results of each run, or none if the load has no counterpart. The generator must have been built. */
export async function moveBytes(name: string, { folder, scale, turns }: BenchOptions): Promise<MovedBytes[]> {
  const load = loads[name];
  if (load === undefined) return [];
  const ms = Math.ceil(scale * measureMs);
  const args = ["call=move-bytes", `dir=${folder}`, `measure-ms=${ms}`, ...load];
  const runs: MovedBytes[] = [];
  while (runs.length < turns)
    runs.push(JSON.parse(await runForOutput(programPath("load"), args, ms + graceMs)) as MovedBytes);
  return runs;
}
