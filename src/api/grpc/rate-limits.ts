/**
 * Rate limits for key-value requests, from --prefix-rates, --user-rates and tenant settings. A request over its limit
 * is delayed, which slows down a client that sends in a loop. If the delay would be too long, the request is rejected,
 * but only after a delay, for the same reason.
 * Thread: main. The caller limits the memory of the delayed calls.
 */
import { hasPrefix, PrefixMap } from "../../platform/base/index.js";
import type { RequestRate } from "../../platform/config/index.js";
import type { Metric, Value } from "../../platform/metrics/index.js";
import type { RequestOp, TenantSetting, TxnRequest } from "../../proto/index.js";
import type { HeldCall } from "./held-calls.js";

/** Maximum idle time that is credited toward a burst. */
const burstMs = 100;
/** Maximum delay of a request. A rejection is also delayed by this long. */
const waitMsMax = 1000;
/** Timer granularity. Calls that are due within the same step are released together. */
const stepMs = 10;
/** A request's weight is its number of operations, but at least one per this many bytes. */
const bytesPerWeightUnit = 16 << 10;

export interface LimitedRequest {
  /** The user name in UTF-8, or empty if there is none. */
  readonly user: Uint8Array;
  /** The transaction, or the first key of a single-key or range request. */
  readonly keys: Uint8Array | TxnRequest;
  readonly bytes: number;
}

/** The calls that are released or rejected at the same time step. */
interface TimeSlot {
  readonly due: HeldCall[];
  readonly refused: HeldCall[];
}

interface RateLimitsOptions {
  /** Labels: `limit` and `outcome`. */
  readonly counter: Metric<Value>;
  /** Whether the counter may name prefixes and users. */
  readonly showsNames: boolean;
  readonly now: () => number;
  /** Schedules a one-shot timer that does not keep the process alive. */
  readonly after: (milliseconds: number, run: () => void) => void;
  /** Called with the calls whose delay has elapsed. */
  readonly onSlotDue: (slot: TimeSlot) => void;
}

export class RateLimits {
  /** The limits from this member's flags. */
  readonly #localLimits: readonly Limit[];
  #isOff = true;
  /** The limits by user name and by key prefix. */
  #userLimits = new PrefixMap<Limit>([]);
  #prefixLimits = new PrefixMap<Limit>([]);
  readonly #options: RateLimitsOptions;
  /** Pending time slots, by step number. */
  readonly #slots = new Map<number, TimeSlot>();

  constructor(rates: readonly RequestRate[], options: RateLimitsOptions) {
    this.#localLimits = rates.map((rate) => new Limit(rate, options));
    this.#options = options;
    this.#enforce(this.#localLimits);
  }

  /** True if there are no limits, so that requests need not be checked. */
  get isOff(): boolean {
    return this.#isOff;
  }

  /**
   * Replaces the cluster-wide limits, which apply in addition to this member's own. Their accumulated usage is reset.
   */
  set shared(settings: readonly TenantSetting[]) {
    const rates = settings.flatMap(({ rate }): RequestRate[] => {
      if (rate === undefined) return [];
      const { user, prefix, perSecond } = rate;
      const of = user === "" ? "prefix" : "user";
      return [{ of, name: Buffer.from(user === "" ? prefix : user), perSecond }];
    });
    this.#enforce([...this.#localLimits, ...rates.map((rate) => new Limit(rate, this.#options))]);
  }

  #enforce(limits: readonly Limit[]): void {
    const mapOf = (of: RequestRate["of"]): PrefixMap<Limit> =>
      new PrefixMap(limits.flatMap((limit) => (limit.rate.of === of ? [[limit.rate.name, limit] as const] : [])));
    this.#isOff = limits.length === 0;
    this.#userLimits = mapOf("user");
    this.#prefixLimits = mapOf("prefix");
  }

  /**
   * Charges the request to its limits. Returns null if it may proceed now. Otherwise returns the queue to which the
   * caller must add the call, and which is later passed to `onSlotDue`.
   */
  queueOf(request: LimitedRequest): HeldCall[] | null {
    const now = this.#options.now();
    const applicable = this.#candidates(request).filter((limit) => limit.weigh(request) > 0);
    const [slowest] = applicable.toSorted((a, b) => b.freeAt - a.freeAt);
    const waitMs = slowest === undefined ? 0 : slowest.freeAt - now;
    if (waitMs <= waitMsMax) for (const limit of applicable) limit.charge(now);
    if (slowest === undefined || waitMs <= 0) return null;
    const isRejected = waitMs > waitMsMax;
    slowest[isRejected ? "refused" : "delayed"].inc();
    return this.#slotAt(now, Math.min(waitMs, waitMsMax))[isRejected ? "refused" : "due"];
  }

  /** Returns the limits that may apply to the request, without scanning all limits. */
  #candidates({ user, keys }: LimitedRequest): Limit[] {
    const found = new Set<Limit>();
    const add = (limits: PrefixMap<Limit>, name: Uint8Array): void => {
      let entry = limits.find(name, 0, name.length);
      for (; entry !== null; entry = entry.parent) found.add(entry.value);
    };
    add(this.#userLimits, user);
    for (const key of keys instanceof Uint8Array ? [keys] : keysOf(keys)) add(this.#prefixLimits, key);
    return [...found];
  }

  #slotAt(now: number, waitMs: number): TimeSlot {
    const step = Math.ceil((now + waitMs) / stepMs);
    const known = this.#slots.get(step);
    if (known !== undefined) return known;
    const slot: TimeSlot = { due: [], refused: [] };
    this.#slots.set(step, slot);
    this.#options.after(step * stepMs - now, () => {
      this.#slots.delete(step);
      this.#options.onSlotDue(slot);
    });
    return slot;
  }
}

class Limit {
  /** The earliest time at which the next request may proceed. */
  freeAt = 0;
  readonly delayed: Value;
  readonly refused: Value;
  readonly rate: RequestRate;
  /** The result of the last call to `weigh`. */
  #weight = 0;

  constructor(rate: RequestRate, { counter, showsNames }: Pick<RateLimitsOptions, "counter" | "showsNames">) {
    this.rate = rate;
    const limit = showsNames ? `${rate.of} ${rate.name.toString()}` : rate.of;
    this.delayed = counter.with({ limit, outcome: "delayed" });
    this.refused = counter.with({ limit, outcome: "refused" });
  }

  /** Computes the request's weight. Returns 0 if this limit does not apply to it. */
  weigh({ user, keys, bytes }: LimitedRequest): number {
    const { of, name } = this.rate;
    const matches = of === "user" ? () => name.equals(user) : (key: Uint8Array) => hasPrefix(key, 0, key.length, name);
    const count = keys instanceof Uint8Array ? Number(matches(keys)) : countOperations(keys, matches);
    this.#weight = count === 0 ? 0 : Math.max(count, Math.floor(bytes / bytesPerWeightUnit));
    return this.#weight;
  }

  /** Charges the request that was last passed to `weigh`. */
  charge(now: number): void {
    this.freeAt = Math.max(this.freeAt, now - burstMs) + (this.#weight * 1000) / this.rate.perSecond;
  }
}

function keysOf({ success, failure }: TxnRequest): Uint8Array[] {
  return [...success, ...failure].flatMap(({ request }) => {
    if (request === undefined) return [];
    return request.case === "requestTxn" ? keysOf(request.value) : [request.value.key];
  });
}

/** Counts the operations on matching keys, in whichever branch has more of them. */
function countOperations(txn: TxnRequest, matches: (key: Uint8Array) => boolean): number {
  const countInOp = ({ request }: RequestOp): number => {
    if (request === undefined) return 0;
    return request.case === "requestTxn" ? countOperations(request.value, matches) : Number(matches(request.value.key));
  };
  const countInBranch = (branch: readonly RequestOp[]): number =>
    branch.reduce((count, one) => count + countInOp(one), 0);
  return Math.max(countInBranch(txn.success), countInBranch(txn.failure));
}
