/**
 * Simulates an operator that sets prefix quotas and rate limits. Failed calls are retried, because the first setting
 * needs confirmation from all members.
 */
import { GrpcCode } from "../../src/proto/errors/index.js";
import { encodeTenantChangeRequest, tenantsRpc } from "../../src/proto/index.js";
import { memberFor } from "./lease-clients.js";
import type { TenantCall } from "./scenario.js";
import { callUnary } from "./streams.js";
import type { World } from "./world.js";

const timeoutMs = 3000;
const retryDelayMs = 300;
const triesMax = 8;

export function scheduleTenantCalls(world: World, calls: readonly TenantCall[]): void {
  for (const call of calls) world.timeline.at(call.atMs, () => change(world, call, triesMax));
}

function change(world: World, call: TenantCall, triesLeft: number): void {
  const { keys, bytes, perSecond, remove } = call;
  const prefix = Buffer.from(call.prefix);
  const retry = (): void => {
    if (triesLeft > 0) world.timeline.after(retryDelayMs, () => change(world, call, triesLeft - 1));
  };
  const at = memberFor(world, call.member);
  if (at === null) return retry();
  const setting = perSecond > 0 ? { rate: { prefix, perSecond } } : { quota: { prefix, keys, bytes } };
  const message = encodeTenantChangeRequest({ setting, remove });
  callUnary(world, at, { rpc: tenantsRpc.Change, message, timeoutMs }, ({ reply }) => {
    if (reply?.code === GrpcCode.OK)
      world.faultCounts.note(remove ? "setting for tenants removed" : "setting for tenants made");
    else if (reply?.code !== GrpcCode.NotFound) retry();
  });
}
