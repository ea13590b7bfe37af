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
const bytesOfOne = 16 << 10;

export interface LimitedRequest {
  /** Name in UTF-8; empty: none. */
  readonly user: Uint8Array;
  /** Of a request about one key or a range: its first key. */
  readonly keys: Uint8Array | TxnRequest;
  readonly bytes: number;
}

/** Calls that wait for the same moment. */
interface Turn {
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
  readonly onTurn: (turn: Turn) => void;
}

export class RateLimits {
  /** Those of this member's options. */
  readonly #own: readonly Limit[];
  #isOff = true;
  /** By name of the user or prefix. */
  #ofUsers = new PrefixMap<Limit>([]);
  #ofPrefixes = new PrefixMap<Limit>([]);
  readonly #options: RateLimitsOptions;
  /** By the step in which they come. */
  readonly #turns = new Map<number, Turn>();

  constructor(rates: readonly RequestRate[], options: RateLimitsOptions) {
    this.#own = rates.map((rate) => new Limit(rate, options.counter));
    this.#options = options;
    this.#enforce(this.#own);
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
    this.#enforce([...this.#own, ...rates.map((rate) => new Limit(rate, this.#options.counter))]);
  }

  #enforce(limits: readonly Limit[]): void {
    const mapOf = (of: RequestRate["of"]): PrefixMap<Limit> =>
      new PrefixMap(limits.flatMap((limit) => (limit.rate.of === of ? [[limit.rate.name, limit] as const] : [])));
    this.#isOff = limits.length === 0;
    this.#ofUsers = mapOf("user");
    this.#ofPrefixes = mapOf("prefix");
  }

  /** Counts the request. Not null: it is too soon, and its call is to be added to these, of whom `onTurn` will hear. */
  queueOf(request: LimitedRequest): HeldCall[] | null {
    const now = this.#options.now();
    const concerned = this.#candidates(request).filter((limit) => limit.weigh(request) > 0);
    const [slowest] = concerned.toSorted((a, b) => b.freeAt - a.freeAt);
    const waitMs = slowest === undefined ? 0 : slowest.freeAt - now;
    if (waitMs <= waitMsMax) for (const limit of concerned) limit.charge(now);
    if (slowest === undefined || waitMs <= 0) return null;
    const isRefused = waitMs > waitMsMax;
    slowest[isRefused ? "refused" : "delayed"].inc();
    return this.#turnAt(now, Math.min(waitMs, waitMsMax))[isRefused ? "refused" : "due"];
  }

  /** Those that the request may count for, however many there are. */
  #candidates({ user, keys }: LimitedRequest): Limit[] {
    const found = new Set<Limit>();
    const add = (limits: PrefixMap<Limit>, name: Uint8Array): void => {
      let entry = limits.find(name, 0, name.length);
      for (; entry !== null; entry = entry.around) found.add(entry.value);
    };
    add(this.#ofUsers, user);
    for (const key of keys instanceof Uint8Array ? [keys] : keysOf(keys)) add(this.#ofPrefixes, key);
    return [...found];
  }

  #turnAt(now: number, waitMs: number): Turn {
    const step = Math.ceil((now + waitMs) / stepMs);
    const known = this.#turns.get(step);
    if (known !== undefined) return known;
    const turn: Turn = { due: [], refused: [] };
    this.#turns.set(step, turn);
    this.#options.after(step * stepMs - now, () => {
      this.#turns.delete(step);
      this.#options.onTurn(turn);
    });
    return turn;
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
    const isMeant = of === "user" ? () => name.equals(user) : (key: Uint8Array) => hasPrefix(key, 0, key.length, name);
    const count = keys instanceof Uint8Array ? Number(isMeant(keys)) : operations(keys, isMeant);
    this.#weight = count === 0 ? 0 : Math.max(count, Math.floor(bytes / bytesOfOne));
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
function operations(txn: TxnRequest, isMeant: (key: Uint8Array) => boolean): number {
  const ofOne = ({ request }: RequestOp): number => {
    if (request === undefined) return 0;
    return request.case === "requestTxn" ? operations(request.value, isMeant) : Number(isMeant(request.value.key));
  };
  const ofAll = (branch: readonly RequestOp[]): number => branch.reduce((count, one) => count + ofOne(one), 0);
  return Math.max(ofAll(txn.success), ofAll(txn.failure));
}
