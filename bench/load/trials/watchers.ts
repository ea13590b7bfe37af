/** The generator's watchers (native/loadgen/src/watch.rs). */
import { Commanded } from "./commanded.js";
import type { Arena, LoadArguments } from "./trial.js";

/** What the watchers were told until now. */
interface Told {
  readonly events: number;
  /** Of the watcher that was told least. */
  readonly fewest: number;
  /** Events missed, repeated or out of order. */
  readonly wrong: number;
  /** How long the wait took. */
  readonly ms: number;
  readonly lastEventUs: number;
  readonly lateUs: { readonly min: number; readonly p50: number; readonly p99: number; readonly max: number };
}

interface TimedPuts {
  /** Until all had the event, of each put. */
  readonly us: readonly number[];
  readonly cpuSeconds: number;
  readonly ownCpuSeconds: number;
  readonly wrong: number;
}

class Watchers {
  readonly #program: Commanded;
  readonly #name: string;
  openedMs = 0;

  private constructor(arena: Arena, settings: LoadArguments) {
    this.#name = arena.server.name;
    this.#program = new Commanded(arena, { call: "watch", ...settings });
  }

  /** Resolves once all of them are there. */
  static async open(arena: Arena, settings: LoadArguments): Promise<Watchers> {
    const watchers = new Watchers(arena, settings);
    watchers.openedMs = (await watchers.#program.answer<{ openedMs: number }>()).openedMs;
    return watchers;
  }

  /** Puts one key again and again, and times how long all of them take to hear of it. */
  async puts(count: number): Promise<TimedPuts> {
    const timed = await this.#program.ask<TimedPuts>(`puts ${count}`);
    if (timed.wrong > 0) throw new Error(`${this.#name}: ${timed.wrong} events missing, repeated or out of order`);
    return timed;
  }

  /** Reads until so many events have come; throws when that takes too long, or when one is wrong. */
  async wait(events: number, ms: number): Promise<Told> {
    const told = await this.told(events, ms);
    if (told.events !== events) throw new Error(`${this.#name}: received ${told.events} of ${events} events`);
    return told;
  }

  /** Reads for so long, or until so many events have come. */
  async told(events: number, ms: number): Promise<Told> {
    const told = await this.#program.ask<Told>(`wait ${events} ${ms}`);
    if (told.wrong > 0) throw new Error(`${this.#name}: ${told.wrong} events missing, repeated or out of order`);
    return told;
  }

  close(): void {
    this.#program.close();
  }
}

/** Runs with watchers that are there, and ends them. */
export async function withWatchers<Result>(
  arena: Arena,
  settings: LoadArguments,
  run: (watchers: Watchers) => Promise<Result>,
): Promise<Result> {
  const watchers = await Watchers.open(arena, settings);
  try {
    return await run(watchers);
  } finally {
    watchers.close();
  }
}
