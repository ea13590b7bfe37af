/** The ports through which a simulated process finds out which member it is. */
import { silentLogger } from "../../src/platform/base/index.js";
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import type { JoinPorts } from "../../src/server/index.js";
import type { MemberProcess } from "./process.js";
import { callUnary, responseOf } from "./streams.js";

const timeoutMs = 3000;

export function joinPortsOf({ member, main, clock, peers }: MemberProcess): JoinPorts {
  const { world, config } = member;
  return {
    config,
    logger: silentLogger,
    network: peers,
    nowMs: clock.nowMs,
    sleep: (delayMs) => new Promise((resolve) => main.run(delayMs, resolve)),
    resolveHost: (host) => Promise.resolve([host]),
    connect: ({ member: { id } }) => ({
      invoke: async (rpc, request) => {
        const call = { rpc, message: rpc.encode(request), timeoutMs, cancels: true };
        const received = await new Promise<Reply | null>((resolve) =>
          callUnary(world, world.memberOf(id)!, call, ({ reply }) => main.run(0, () => resolve(reply))),
        );
        return responseOf(rpc, received);
      },
      close: () => {},
    }),
  };
}
