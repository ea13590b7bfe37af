/**
 * Barriers. A single barrier is one key, as in clientv3's recipe. A double barrier counts the keys under
 * "name/waiters/" at every revision since a participant's own write, so a slow participant does not miss its turn.
 */
import { createdAt, kvRpc, putOp } from "../../../proto/index.js";
import { LinkedAbortController, waitOr } from "../../core/index.js";
import type { Abortable, CallOptions } from "../api/common.js";
import type { Barrier, BarrierParticipant, Session } from "../api/coordination.js";
import { callNames, checkInteger, checkLease, checkNames, signalOf } from "../arguments.js";
import type { Context } from "../context.js";
import { untilCount } from "../follow.js";
import type { Scope } from "../scope.js";
import { SessionKey } from "./session-key.js";
import type { SessionLease } from "./session-lease.js";

export class KeyBarrier implements Barrier {
  readonly #context: Context;
  readonly #key: Uint8Array;

  constructor(context: Context, key: Uint8Array) {
    this.#context = context;
    this.#key = key;
  }

  async hold(options: CallOptions & { readonly lease?: Session | undefined } = {}): Promise<boolean> {
    checkNames("hold", options, [...callNames, "lease"]);
    const key = this.#key;
    const request = { compare: [createdAt(key, 0)], success: [putOp({ key, lease: checkLease(options.lease) })] };
    return (await this.#context.rpc.call(kvRpc.Txn, request, options)).succeeded;
  }

  async release(options?: CallOptions): Promise<void> {
    await this.#context.rpc.call(kvRpc.DeleteRange, { key: this.#key }, options);
  }

  async wait(options?: Abortable): Promise<void> {
    const signal = signalOf(options);
    return untilCount(this.#context, { key: this.#key }, (count) => count === 0, { signal });
  }
}

export async function enterBarrier(
  context: Context,
  lease: SessionLease,
  waiters: Scope<unknown>,
  count: number,
  options: Abortable,
): Promise<BarrierParticipant> {
  checkInteger("count", count ?? 0, 1);
  signalOf(options);
  const span = waiters.range();
  const own = new SessionKey(context, lease, waiters.prefix);
  await own.createAndWait(new Uint8Array(), options.signal, (signal) =>
    untilCount(context, span, (entered) => entered >= count, { signal, revision: own.revision }),
  );
  const close = (): Promise<void> => context.awaitRelease(own.close());
  const leave = async (leaveOptions?: Abortable): Promise<void> => {
    const signal = signalOf(leaveOptions);
    const revision = await waitOr(own.close(), { signal }, () => 0);
    const interrupted = new LinkedAbortController(signal, lease.signal);
    try {
      interrupted.signal.throwIfAborted();
      await untilCount(context, span, (remaining) => remaining === 0, { signal: interrupted.signal, revision });
    } finally {
      interrupted.detach();
    }
  };
  return { leave, close, [Symbol.asyncDispose]: close };
}
