/**
 * Checks whether a history of concurrent calls is linearizable: whether it could have come from a single copy of the
 * data on which each call took effect at one instant between its start and its end. The search is Wing and Gong's
 * ("Testing and Verifying Concurrent Objects", 1993) with Lowe's cache of visited states ("Testing for
 * Linearizability", 2017).
 *
 * A call with an unknown outcome has no end. It may have taken effect at any time after its start, or never.
 */
import { isDeepStrictEqual } from "node:util";

/** A sequential specification: the state, and the effect of a call on it. */
export interface Model<State, Op> {
  readonly initial: State;
  /** Returns the state after the call, or null if the call cannot have produced its outcome in this state. */
  step(state: State, op: Op): State | null;
  /** Returns whether the call can follow neither this state nor any later one. This only shortens the search. */
  hasPassed?(state: State, op: Op): boolean;
  /** Returns a string that is equal for two states exactly when the states are equal. */
  key(state: State): string;
}

/** One call. All times come from one clock, and equal times count as concurrent. */
export interface Call<Op> {
  readonly op: Op;
  readonly begin: number;
  /** Infinity if the outcome is unknown. */
  readonly end: number;
}

export type Verdict<Op> =
  | { readonly result: "linearizable"; readonly order: readonly Call<Op>[] }
  /** `order` is the longest valid prefix found. One of the calls in `stuck` must come next, but none of them can. */
  | { readonly result: "violation"; readonly order: readonly Call<Op>[]; readonly stuck: readonly Call<Op>[] }
  /** The search reached its limit without a result. */
  | { readonly result: "undecided" };

/** Maximum number of states that the search visits before giving up. */
const visitsMax = 200_000;

/** A search frame: a state, the calls that may come next, and the position of the next one to try. */
interface Frame<State> {
  readonly state: State;
  readonly candidates: readonly number[];
  at: number;
}

class Search<State, Op> {
  readonly #model: Model<State, Op>;
  /** Completed calls first, then calls with an unknown outcome. Each part is sorted by start time. */
  readonly #calls: readonly Call<Op>[];
  /** Number of calls with a known outcome. */
  readonly #knownCount: number;
  /** For each call with an unknown outcome, the last such call before it with an equal operation, if there is one. */
  readonly #previousEqual = new Map<number, number>();
  readonly #done: Uint8Array;
  #doneKnown = 0;
  /** All completed calls before this index are already linearized. */
  #prefix = 0;
  readonly #seen = new Set<string>();
  readonly #path: number[] = [];
  #longest: readonly number[] = [];
  #stuck: readonly number[] = [];

  constructor(model: Model<State, Op>, calls: readonly Call<Op>[]) {
    this.#model = model;
    const byBegin = [...calls].sort((a, b) => a.begin - b.begin);
    const known = byBegin.filter(({ end }) => end !== Infinity);
    this.#knownCount = known.length;
    this.#calls = [...known, ...byBegin.filter(({ end }) => end === Infinity)];
    this.#done = new Uint8Array(this.#calls.length);
    for (let i = known.length; i < calls.length; i++) {
      for (let j = known.length; j < i; j++)
        if (isDeepStrictEqual(this.#calls[i]!.op, this.#calls[j]!.op)) this.#previousEqual.set(i, j);
    }
  }

  run(): Verdict<Op> {
    const stack = [this.#frame(this.#model.initial)];
    while (this.#doneKnown < this.#knownCount) {
      const frame = stack.at(-1);
      if (frame === undefined) return this.#violation();
      const next = this.#tryNext(frame);
      if (next !== null) stack.push(this.#frame(next));
      else {
        stack.pop();
        if (stack.length > 0) this.#undo();
      }
      if (this.#seen.size > visitsMax) return { result: "undecided" };
    }
    return { result: "linearizable", order: this.#path.map((i) => this.#calls[i]!) };
  }

  #violation(): Verdict<Op> {
    const named = (places: readonly number[]): Call<Op>[] => places.map((i) => this.#calls[i]!);
    return { result: "violation", order: named(this.#longest), stuck: named(this.#stuck) };
  }

  #frame(state: State): Frame<State> {
    const candidates = this.#candidates();
    if (this.#path.length >= this.#longest.length) {
      this.#longest = [...this.#path];
      this.#stuck = candidates;
    }
    return { state, candidates, at: 0 };
  }

  /**
   * Returns the calls that may come next: those that started before any other remaining call ended. Earliest end first.
   */
  #candidates(): number[] {
    const calls = this.#calls;
    let firstEnd = Infinity;
    const candidates: number[] = [];
    for (let i = this.#prefix; i < this.#knownCount && calls[i]!.begin <= firstEnd; i++) {
      if (this.#done[i] === 1) continue;
      firstEnd = Math.min(firstEnd, calls[i]!.end);
      candidates.push(i);
    }
    for (let i = this.#knownCount; i < calls.length && calls[i]!.begin <= firstEnd; i++) {
      // Equal calls without an end are interchangeable, so only their order of starting is tried.
      const previous = this.#previousEqual.get(i);
      if (this.#done[i] === 0 && (previous === undefined || this.#done[previous] === 1)) candidates.push(i);
    }
    return candidates.filter((i) => calls[i]!.begin <= firstEnd).sort((a, b) => compareEnds(calls[a]!, calls[b]!));
  }

  /**
   * Linearizes the next candidate that leads to an unvisited state, and returns that state. Returns null if there is
   * none.
   */
  #tryNext(frame: Frame<State>): State | null {
    while (frame.at < frame.candidates.length) {
      const i = frame.candidates[frame.at++]!;
      const next = this.#model.step(frame.state, this.#calls[i]!.op);
      if (next === null || frame.candidates.some((other) => other !== i && this.#isMissed(next, other))) continue;
      this.#linearize(i);
      const key = this.#cacheKey(next);
      if (!this.#seen.has(key)) {
        this.#seen.add(key);
        return next;
      }
      this.#undo();
    }
    return null;
  }

  /** Returns whether call `i` must take effect, but no longer can. */
  #isMissed(state: State, i: number): boolean {
    return i < this.#knownCount && this.#model.hasPassed?.(state, this.#calls[i]!.op) === true;
  }

  #linearize(i: number): void {
    this.#path.push(i);
    this.#done[i] = 1;
    if (i < this.#knownCount) this.#doneKnown++;
    while (this.#prefix < this.#knownCount && this.#done[this.#prefix] === 1) this.#prefix++;
  }

  #undo(): void {
    const i = this.#path.pop()!;
    this.#done[i] = 0;
    if (i >= this.#knownCount) return;
    this.#doneKnown--;
    this.#prefix = Math.min(this.#prefix, i);
  }

  /**
   * Returns a cache key for the state and the set of linearized calls, encoded as the prefix length plus the few calls
   * after it.
   */
  #cacheKey(state: State): string {
    let key = String(this.#prefix);
    let left = this.#doneKnown - this.#prefix;
    for (let i = this.#prefix; left > 0; i++) {
      if (this.#done[i] === 0) continue;
      key += `,${i}`;
      left--;
    }
    for (let i = this.#knownCount; i < this.#calls.length; i++) if (this.#done[i] === 1) key += `,${i}`;
    return `${key}:${this.#model.key(state)}`;
  }
}

function compareEnds(a: Call<unknown>, b: Call<unknown>): number {
  return a.end === b.end ? a.begin - b.begin : a.end - b.end;
}

/** Looks for an order of the calls that the model allows. */
export function checkLinearizable<State, Op>(model: Model<State, Op>, calls: readonly Call<Op>[]): Verdict<Op> {
  return new Search(model, calls).run();
}
