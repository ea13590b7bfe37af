/** The generator's watchers (native/loadgen/src/watch.rs). */
import { InteractiveGenerator } from "./interactive-generator.js";
import type { WorkloadContext, LoadArguments } from "./workload.js";

/** What the watchers were told until now. */
interface ReceivedEvents {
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
  readonly #program: InteractiveGenerator;
  readonly #name: string;
  openedMs = 0;

  private constructor(context: WorkloadContext, settings: LoadArguments) {
    this.#name = context.server.name;
    this.#program = new InteractiveGenerator(context, { call: "watch", ...settings });
  }

  /** Resolves once all of them are there. */
  static async open(context: WorkloadContext, settings: LoadArguments): Promise<Watchers> {
    const watchers = new Watchers(context, settings);
    watchers.openedMs = (await watchers.#program.readOutput<{ openedMs: number }>()).openedMs;
    return watchers;
  }

  /** Puts one key again and again, and times how long all of them take to hear of it. */
  async puts(count: number): Promise<TimedPuts> {
    const timed = await this.#program.sendCommand<TimedPuts>(`puts ${count}`);
    if (timed.wrong > 0) throw new Error(`${this.#name}: ${timed.wrong} events missing, repeated or out of order`);
    return timed;
  }

  /** Reads until so many events have come; throws when that takes too long, or when one is wrong. */
  async wait(events: number, ms: number): Promise<ReceivedEvents> {
    const received = await this.readEvents(events, ms);
    if (received.events !== events) throw new Error(`${this.#name}: received ${received.events} of ${events} events`);
    return received;
  }

  /** Reads for so long, or until so many events have come. */
  async readEvents(events: number, ms: number): Promise<ReceivedEvents> {
    const received = await this.#program.sendCommand<ReceivedEvents>(`wait ${events} ${ms}`);
    if (received.wrong > 0)
      throw new Error(`${this.#name}: ${received.wrong} events missing, repeated or out of order`);
    return received;
  }

  close(): void {
    this.#program.close();
  }
}

/** Runs with watchers that are there, and ends them. */
export async function withWatchers<Result>(
  context: WorkloadContext,
  settings: LoadArguments,
  run: (watchers: Watchers) => Promise<Result>,
): Promise<Result> {
  const watchers = await Watchers.open(context, settings);
  try {
    return await run(watchers);
  } finally {
    watchers.close();
  }
}
