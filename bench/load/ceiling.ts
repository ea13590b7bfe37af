/**
 * Estimates etcd-ts's highest put throughput on larger machines from the CPU time of its threads at saturation. A thread
 * can use at most one core, and a member at most all cores of its machine. The estimate assumes one member per machine,
 * cores as fast as the measured ones, unchanged batch sizes, and a disk and network that keep up.
 */
import type { LoadResult, ThreadCpu } from "./generators.js";
import { formatNumber, formatRuns, type Rows } from "./report.js";
import { median } from "./statistics.js";
import { titleOf, type ScenarioSummary } from "./summary.js";

const coreCounts = [8, 32];
const shownThreadsMax = 4;
/** Names of V8's compiler and garbage collector threads in Node.js 20 and 24. No request waits for them. */
const v8Threads = ["node", "V8Worker"];

/** CPU time per request in µs. */
interface Costs {
  /** By thread name, for the member on which that thread is busiest. Threads of a pool are counted as one. */
  readonly threads: ReadonlyMap<string, number>;
  /** All threads of the busiest member. */
  readonly member: number;
}

/** Node.js 20 does not name the threads of libuv's pool, so they inherit the main thread's name. */
function nameOf({ pid, id, name }: ThreadCpu): string {
  if (id === pid) return "main";
  return name === "etcd" ? "libuv pool" : name;
}

export function costsOf({ threads, completed }: Pick<LoadResult, "threads" | "completed">): Costs {
  const usOf = (some: readonly ThreadCpu[]): number =>
    some.reduce((sum, { cpuNs }) => sum + cpuNs, 0) / 1000 / completed;
  const members = [...new Set(threads.map(({ pid }) => pid))].map((pid) => threads.filter((each) => each.pid === pid));
  const highest = (name: string): number =>
    Math.max(...members.map((member) => usOf(member.filter((thread) => nameOf(thread) === name))));
  const names = [...new Set(threads.map(nameOf))].filter((name) => !v8Threads.includes(name));
  return { threads: new Map(names.map((name) => [name, highest(name)])), member: Math.max(...members.map(usOf)) };
}

/** Returns the highest number of requests per second. */
export function ceilingOf({ threads, member }: Costs, cores: number): number {
  return 1e6 / Math.max(...threads.values(), member / cores);
}

/** Returns the table of estimates, or none if saturated puts were not measured. */
export function ceilingTables(summaries: readonly ScenarioSummary[]): Rows[] {
  const rows = summaries.filter(({ scenario }) => scenario.name === "put-100x10").map(ceilingRow);
  const head = [
    "CPU of the busiest threads, µs/put",
    "limiting thread",
    ...coreCounts.map((n) => `puts/s on ${n} cores`),
  ];
  return rows.length === 0 ? [] : [[["estimated ceiling of etcd-ts (not measured)", ...head], ...rows]];
}

function ceilingRow(summary: ScenarioSummary): string[] {
  const runs = summary.runs.ours.map(costsOf);
  const busiest = [...runs[0]!.threads.keys()]
    .map((name) => ({ name, us: median(runs.map(({ threads }) => threads.get(name) ?? 0)) }))
    .sort((a, b) => b.us - a.us)
    .slice(0, shownThreadsMax);
  const estimates = (cores: number): number[] => runs.map((run) => Number(ceilingOf(run, cores).toPrecision(2)));
  return [
    titleOf(summary),
    busiest.map(({ name, us }) => `${name} ${formatNumber(us, 1)}`).join(", "),
    busiest[0]!.name,
    ...coreCounts.map((cores) => formatRuns(estimates(cores), 0)),
  ];
}
