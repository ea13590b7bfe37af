/** Measures how long one client's list takes while another client has 100 such lists in flight on one connection. */
import { once } from "node:events";
import { connect, type ClientHttp2Session } from "node:http2";
import { Worker } from "node:worker_threads";
import { base64 } from "../../../test/support/index.js";
import { median } from "../statistics.js";
import { call, windowBytes } from "./shared-connection-workload.js";
import type { Workload } from "./workload.js";

const keys = 5000;
const valueBytes = 1000;
export const greedyLists = 100;
const measureMs = 2000;

export async function openSession(address: string): Promise<ClientHttp2Session> {
  const session = connect(`http://${address}`, {
    settings: { initialWindowSize: windowBytes },
    maxSessionMemory: 1000,
  });
  await once(session, "connect");
  session.setLocalWindowSize(windowBytes);
  return session;
}

/** Lists all keys, and returns the milliseconds that it took. */
export async function list(session: ClientHttp2Session): Promise<number> {
  const startMs = performance.now();
  await call(session, "Range", { key: base64("a"), range_end: base64("b") });
  return performance.now() - startMs;
}

export const fairListsWorkload: Workload = {
  name: "fair-lists",
  title: "a list of 5,000 keys and 5 MB",
  resultRows: { idle: ["on an idle member, p50, ms", 1], busy: ["next to 100 lists of another client, p50, ms", 1] },
  run: async (context) => {
    const { address } = context.server;
    const session = await openSession(address);
    const measure = async (): Promise<number> => {
      const times: number[] = [];
      const endMs = performance.now() + context.scaled(measureMs);
      while (performance.now() < endMs) times.push(await list(session));
      return median(times);
    };
    let greedy: Worker | undefined;
    try {
      const value = base64("v".repeat(valueBytes));
      for (let i = 0; i < context.scaled(keys); i++) await call(session, "Put", { key: base64(`a${i}`), value });
      // The first round warms up.
      const idle = await measure().then(measure);
      greedy = new Worker(new URL("greedy-lists.worker.js", import.meta.url), { workerData: address });
      await once(greedy, "message");
      return { idle, busy: await measure() };
    } finally {
      session.destroy();
      await greedy?.terminate();
    }
  },
  goals: (ours) => [
    { goal: "time relative to an idle member (at most)", value: ours["busy"]! / ours["idle"]!, max: 3 },
  ],
};
