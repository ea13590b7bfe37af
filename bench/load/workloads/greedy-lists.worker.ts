/** The greedy client of fair-lists-workload.ts. It has its own thread, so that it does not delay the other client. */
import { parentPort, workerData } from "node:worker_threads";
import { greedyLists, list, openSession } from "./fair-lists-workload.js";

const session = await openSession(workerData as string);
await Promise.all(
  Array.from({ length: greedyLists }, async () => {
    for (;;) parentPort!.postMessage(await list(session));
  }),
);
