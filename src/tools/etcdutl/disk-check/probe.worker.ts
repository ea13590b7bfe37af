/**
 * Entry point of the probe process. It reads one task from stdin, reports on stdout, and exits when it is done or its
 * input ends. It never closes its files, because they are deleted afterwards; see probe-process.ts.
 */
import { writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { exitNow } from "../../../platform/native/index.js";
import type { Activity, ProbeResult, ProbeTask, Supervisor } from "./messages.js";
import { runProbeTask } from "./probe.js";

function send(message: Activity | ProbeResult): void {
  try {
    writeSync(1, `${JSON.stringify(message)}\n`);
  } catch {
    // The disk check has exited.
    exitNow(1);
  }
}

function finish(result: ProbeResult): never {
  send(result);
  return exitNow(0);
}

const supervisor: Supervisor = {
  activity: (role, operation) => send({ kind: "activity", role, operation }),
  // Storage errors end with a semicolon and advice for a member's operator, such as to restart it.
  fail: ({ message }) => finish({ kind: "error", message: message.replace(/;[^/]*$/, "") }),
};

process.on("uncaughtException", (error) => supervisor.fail(error));
createInterface({ input: process.stdin })
  .once("line", (line) => void runProbeTask(JSON.parse(line) as ProbeTask, supervisor).then(finish))
  .once("close", () => exitNow(1));
