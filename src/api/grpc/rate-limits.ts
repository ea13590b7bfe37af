/**
 * Requests about keys that come faster than --prefix-rates, --user-rates and what is set for tenants allow wait for their
 * turn, which slows down whoever asks in a loop. When that is too far away they are refused, and only after a while, for
 * the same reason.
 * Thread: main. Whoever holds the calls bounds them.
 */
import { hasPrefix, PrefixMap } from "../../platform/base/index.js";
import type { RequestRate } from "../../platform/config/index.js";
import type { Metric, Value } from "../../platform/metrics/index.js";
import type { RequestOp, TenantSetting, TxnRequest } from "../../proto/index.js";
import type { HeldCall } from "./held-calls.js";

/** Who was idle for so long, or longer, may catch up on it. */
const burstMs = 100;
/** The longest wait for a turn; whoever is refused waits as long. */
const waitMsMax = 1000;
/** Turns come in steps, each with many calls. */
const stepMs = 10;
/** A request counts once for each of its operations, and at least once for so many bytes. */
const bytesPerWeightUnit = 16 << 10;

export interface LimitedRequest {
  /** Name in UTF-8; empty: none. */
  readonly user: Uint8Array;
  /** Of a request about one key or a range: its first key. */
  readonly keys: Uint8Array | TxnRequest;
  readonly bytes: number;
}

/** Calls that wait for the same moment. */
interface TimeSlot {
  readonly due: HeldCall[];
  readonly refused: HeldCall[];
}

interface RateLimitsOptions {
  /** Labels: `limit` and `outcome`. */
  readonly counter: Metric<Value>;
  readonly now: () => number;
  /** Runs a function once, later; does not keep the process alive. */
  readonly after: (milliseconds: number, run: () => void) => void;
  /** Hears of calls whose moment has come. */
  readonly onSlotDue: (slot: TimeSlot) => void;
}

export class RateLimits {
  /** Those of this member's options. */
  readonly #localLimits: readonly Limit[];
  #isOff = true;
  /** By name of the user or prefix. */
  #userLimits = new PrefixMap<Limit>([]);
  #prefixLimits = new PrefixMap<Limit>([]);
  readonly #options: RateLimitsOptions;
  /** By the step in which they come. */
  readonly #slots = new Map<number, TimeSlot>();

  constructor(rates: readonly RequestRate[], options: RateLimitsOptions) {
    this.#localLimits = rates.map((rate) => new Limit(rate, options.counter));
    this.#options = options;
    this.#enforce(this.#localLimits);
  }

  /** Nobody need be asked. */
  get isOff(): boolean {
    return this.#isOff;
  }

  /** From now on these are in force beside this member's own; who has used up one of before begins anew. */
  set shared(settings: readonly TenantSetting[]) {
    const rates = settings.flatMap(({ rate }): RequestRate[] => {
      if (rate === undefined) return [];
      const { user, prefix, perSecond } = rate;
      const of = user === "" ? "prefix" : "user";
      return [{ of, name: Buffer.from(user === "" ? prefix : user), perSecond }];
    });
    this.#enforce([...this.#localLimits, ...rates.map((rate) => new Limit(rate, this.#options.counter))]);
  }

  #enforce(limits: readonly Limit[]): void {
    const mapOf = (of: RequestRate["of"]): PrefixMap<Limit> =>
      new PrefixMap(limits.flatMap((limit) => (limit.rate.of === of ? [[limit.rate.name, limit] as const] : [])));
    this.#isOff = limits.length === 0;
    this.#userLimits = mapOf("user");
    this.#prefixLimits = mapOf("prefix");
  }

  /** Counts the request. Not null: it is too soon, and its call is to be added to these, of whom `onTurn` will hear. */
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

  /** Those that the request may count for, however many there are. */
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
  /** When the next request may go on. */
  freeAt = 0;
  readonly delayed: Value;
  readonly refused: Value;
  readonly rate: RequestRate;
  /** What the request weighed that was looked at last. */
  #weight = 0;

  constructor(rate: RequestRate, counter: Metric<Value>) {
    this.rate = rate;
    const limit = `${rate.of} ${rate.name.toString()}`;
    this.delayed = counter.with({ limit, outcome: "delayed" });
    this.refused = counter.with({ limit, outcome: "refused" });
  }

  /** 0: the request is none of this limit's. */
  weigh({ user, keys, bytes }: LimitedRequest): number {
    const { of, name } = this.rate;
    const matches = of === "user" ? () => name.equals(user) : (key: Uint8Array) => hasPrefix(key, 0, key.length, name);
    const count = keys instanceof Uint8Array ? Number(matches(keys)) : countOperations(keys, matches);
    this.#weight = count === 0 ? 0 : Math.max(count, Math.floor(bytes / bytesPerWeightUnit));
    return this.#weight;
  }

  /** Of the request that was weighed. */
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

/** Those about keys that are meant, in whichever branch has more of them. */
function countOperations(txn: TxnRequest, matches: (key: Uint8Array) => boolean): number {
  const countInOp = ({ request }: RequestOp): number => {
    if (request === undefined) return 0;
    return request.case === "requestTxn" ? countOperations(request.value, matches) : Number(matches(request.value.key));
  };
  const countInBranch = (branch: readonly RequestOp[]): number =>
    branch.reduce((count, one) => count + countInOp(one), 0);
  return Math.max(countInBranch(txn.success), countInBranch(txn.failure));
}
