/**
 * Applies rate limits to key-value calls. A call over its limit is held until `RateLimits` admits or rejects it.
 *
 * Thread: main.
 */
import { requestRates } from "../../platform/config/index.js";
import type { Metric, Value } from "../../platform/metrics/index.js";
import { ErrTooManyRequests } from "../../proto/errors/index.js";
import type { EtcdServer } from "../../server/index.js";
import type { CallContext } from "./call-context.js";
import type { HeldCall, HeldCalls } from "./held-calls.js";
import { type LimitedRequest, RateLimits } from "./rate-limits.js";

export interface Throttle {
  /** Returns true if the current call may proceed now. Otherwise the call has been held or rejected. */
  admit(keys: LimitedRequest["keys"]): boolean;
}

/** The throttle for a call that has already waited for its rate limit. */
export const unthrottled: Throttle = { admit: () => true };

interface CallThrottleOptions {
  readonly server: EtcdServer;
  readonly call: CallContext;
  readonly held: HeldCalls;
  /** Counts delayed and rejected requests. */
  readonly counter: Metric<Value>;
  /** Dispatches held calls that the rate limit now admits. */
  readonly resume: (calls: readonly HeldCall[]) => void;
}

export class CallThrottle implements Throttle {
  readonly #server: EtcdServer;
  readonly #call: CallContext;
  readonly #held: HeldCalls;
  readonly #limits: RateLimits;

  constructor({ server, call, held, counter, resume }: CallThrottleOptions) {
    this.#server = server;
    this.#call = call;
    this.#held = held;
    this.#limits = new RateLimits(requestRates(server.config), {
      counter,
      showsNames: server.config.metricsKeyNames,
      now: server.clock.nowMs,
      after: server.clock.after,
      onSlotDue: ({ due, refused }) => {
        this.#reject(refused);
        resume(due);
      },
    });
    server.core.tenants.subscribe((settings) => (this.#limits.shared = settings));
  }

  admit(keys: LimitedRequest["keys"]): boolean {
    if (this.#limits.isOff) return true;
    const { record } = this.#call;
    const { user } = this.#server.core.requests.callers.identityOf(record.caller);
    const queue = this.#limits.queueOf({ user, keys, bytes: record.messageEnd - record.messageStart });
    if (queue === null) return true;
    if (this.#held.isHalfFull) this.#call.fail(new ErrTooManyRequests());
    else queue.push(this.#held.hold(record));
    return false;
  }

  #reject(calls: readonly HeldCall[]): void {
    for (const { callId } of calls.filter((call) => this.#held.has(call))) {
      this.#held.drop(callId);
      this.#server.replies.error(callId, new ErrTooManyRequests());
    }
  }
}
