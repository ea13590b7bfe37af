/** Controls the load generator's watchers (native/loadgen/src/watch.rs). */
import { InteractiveGenerator } from "./interactive-generator.js";
import type { WorkloadContext, LoadArguments } from "./workload.js";

/** Statistics on the events that the watchers have received so far. */
interface ReceivedEvents {
  readonly events: number;
  /** Lowest number of events that any watcher received. */
  readonly fewest: number;
  /** Number of events that were missed, repeated or out of order. */
  readonly wrong: number;
  /** Duration of the wait. */
  readonly ms: number;
  readonly lastEventUs: number;
  readonly lateUs: { readonly min: number; readonly p50: number; readonly p99: number; readonly max: number };
}

interface TimedPuts {
  /** For each put, the time until all watchers had received its event. */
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

  /** Resolves once all watches have been created. */
  static async open(context: WorkloadContext, settings: LoadArguments): Promise<Watchers> {
    const watchers = new Watchers(context, settings);
    watchers.openedMs = (await watchers.#program.readOutput<{ openedMs: number }>()).openedMs;
    return watchers;
  }

  /** Puts one key repeatedly and measures how long each event takes to reach all watchers. */
  async puts(count: number): Promise<TimedPuts> {
    const timed = await this.#program.sendCommand<TimedPuts>(`puts ${count}`);
    if (timed.wrong > 0) throw new Error(`${this.#name}: ${timed.wrong} events missing, repeated or out of order`);
    return timed;
  }

  /**
   * Reads until `events` events have arrived. Throws on a timeout, or if an event is missing, repeated or out of order.
   */
  async wait(events: number, ms: number): Promise<ReceivedEvents> {
    const received = await this.readEvents(events, ms);
    if (received.events !== events) throw new Error(`${this.#name}: received ${received.events} of ${events} events`);
    return received;
  }

  /** Reads for up to `ms`, or until `events` events have arrived. */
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

/** Opens the watchers, calls `run`, and closes them. */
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
