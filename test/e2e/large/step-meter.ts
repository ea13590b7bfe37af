/** Measures the time, CPU and memory that the child processes of a test need for each of its steps. */
import { readdirSync, readFileSync } from "node:fs";
import { anonymousMemoryBytes } from "../../support/index.js";

export interface StepCost {
  readonly seconds: number;
  readonly cpuSeconds: number;
  /** Peak anonymous memory of the largest process. */
  readonly memoryBytes: number;
}

const sampleMs = 100;
const ticksPerSecond = 100;

/** Returns what `read` returns, or `fallback` if the process or thread has exited in the meantime. */
function unlessExited<T>(read: () => T, fallback: T): T {
  try {
    return read();
  } catch (error) {
    if (["ENOENT", "ESRCH"].includes((error as NodeJS.ErrnoException).code ?? "")) return fallback;
    throw error;
  }
}

function descendantsOf(pid: number): number[] {
  return unlessExited(() => readdirSync(`/proc/${pid}/task`), [])
    .flatMap((thread) =>
      unlessExited(() => readFileSync(`/proc/${pid}/task/${thread}/children`, "utf8"), "").split(" "),
    )
    .filter((child) => child !== "")
    .flatMap((child) => [Number(child), ...descendantsOf(Number(child))]);
}

/** Returns the CPU ticks of a process itself, and of its children that have exited. */
function ticksOf(pid: number): { own: number; children: number } {
  const stat = unlessExited(() => readFileSync(`/proc/${pid}/stat`, "utf8"), "");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const [user = 0, system = 0, childrenUser = 0, childrenSystem = 0] = fields.slice(11, 15).map(Number);
  return { own: user + system, children: childrenUser + childrenSystem };
}

function descendantsCpuSeconds(): number {
  const running = descendantsOf(process.pid).map(ticksOf);
  return (
    running.reduce((sum, { own, children }) => sum + own + children, ticksOf(process.pid).children) / ticksPerSecond
  );
}

export class StepMeter {
  readonly costs = new Map<string, StepCost>();
  readonly #label: string;

  constructor(label: string) {
    this.#label = label;
  }

  /** Runs a step, and prints its cost at once, because a run takes long. */
  async measure<T>(name: string, step: () => Promise<T>): Promise<T> {
    const [startMs, startCpuSeconds] = [performance.now(), descendantsCpuSeconds()];
    let memoryBytes = 0;
    const sample = (): void => {
      // A process that has exited, but has not been waited for, reports no memory.
      const sizes = descendantsOf(process.pid).map((pid) => unlessExited(() => anonymousMemoryBytes(pid), 0) || 0);
      memoryBytes = Math.max(memoryBytes, ...sizes);
    };
    sample();
    const timer = setInterval(sample, sampleMs);
    const result = await step().finally(() => clearInterval(timer));
    sample();
    const seconds = (performance.now() - startMs) / 1000;
    const cpuSeconds = descendantsCpuSeconds() - startCpuSeconds;
    this.costs.set(name, { seconds, cpuSeconds, memoryBytes });
    const memory = `${Math.round(memoryBytes / 2 ** 20)} MiB`;
    console.log(`${this.#label}, ${name}: ${seconds.toFixed(1)} s, ${cpuSeconds.toFixed(1)} s of CPU, ${memory}`);
    return result;
  }
}
