import { readFileSync } from "node:fs";

/** Returns the CPU time of all exited child processes and their descendants, in milliseconds, at 10 ms resolution. */
export function endedCpuMs(): number {
  const fields = readFileSync("/proc/self/stat", "latin1")
    .replace(/^.*\) /s, "")
    .split(" ");
  return (Number(fields[13]) + Number(fields[14])) * 10;
}
