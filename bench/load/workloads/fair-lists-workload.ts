/** Measures how long one client's list takes while another client has 100 such lists in flight on one connection. */
import { once } from "node:events";
import { connect } from "node:http2";
import { base64 } from "../../../test/support/index.js";
import { median } from "../statistics.js";
import { call, windowBytes } from "./shared-connection-workload.js";
import type { Workload } from "./workload.js";

const keys = 5000;
const valueBytes = 1000;
const greedyLists = 100;
const measuredLists = 30;
const range = { key: base64("a"), range_end: base64("b") };

export const fairListsWorkload: Workload = {
  name: "fair-lists",
  title: "a list of 5,000 keys and 5 MB",
  resultRows: { idle: ["on an idle member, p50, ms", 1], busy: ["next to 100 lists of another client, p50, ms", 1] },
  run: async (context) => {
    const open = () =>
      connect(`http://${context.server.address}`, {
        settings: { initialWindowSize: windowBytes },
        maxSessionMemory: 1000,
      });
    const [modest, greedy] = [open(), open()];
    const measure = async (): Promise<number> => {
      const times: number[] = [];
      while (times.length < context.scaled(measuredLists)) {
        const startMs = performance.now();
        await call(modest, "Range", range);
        times.push(performance.now() - startMs);
      }
      return median(times);
    };
    const done = new AbortController();
    const list = async (): Promise<void> => {
      while (!done.signal.aborted) await call(greedy, "Range", range);
    };
    try {
      await Promise.all(
        [modest, greedy].map((session) => once(session, "connect").then(() => session.setLocalWindowSize(windowBytes))),
      );
      const value = base64("v".repeat(valueBytes));
      for (let i = 0; i < context.scaled(keys); i++) await call(modest, "Put", { key: base64(`a${i}`), value });
      // The first round warms up.
      const idle = await measure().then(measure);
      const [busy] = await Promise.all([
        measure().finally(() => done.abort()),
        ...Array.from({ length: greedyLists }, list),
      ]);
      return { idle, busy };
    } finally {
      for (const session of [modest, greedy]) session.destroy();
    }
  },
  goals: (ours) => [
    { goal: "time relative to an idle member (at most)", value: ours["busy"]! / ours["idle"]!, max: 3 },
  ],
};
