/**
 * Worker thread that runs one attack from `hostile-attacks.ts`. When it receives a message, it stops, posts a report
 * and exits.
 */
import { parentPort, workerData } from "node:worker_threads";
import { attack, type AttackName, type AttackReport } from "./hostile-attacks.js";

const { name, port } = workerData as { name: AttackName; port: number };
let isStopped = false;
let hasStarted = false;
parentPort?.once("message", () => (isStopped = true));
const report: AttackReport = await attack(name, {
  port,
  stopped: () => isStopped,
  onSent: () => {
    if (!hasStarted) parentPort?.postMessage("going");
    hasStarted = true;
  },
});
parentPort?.postMessage(report);
