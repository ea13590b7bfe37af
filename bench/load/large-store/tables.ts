/** Turns the results of the large-store workload into tables: one for each part and store, and one for the goals. */
import { formatNumber, formatRuns, type Rows } from "../report.js";
import { median } from "../statistics.js";
import type { Readings } from "./analysis.js";
import type { PartName } from "./options.js";

export interface Result {
  readonly part: PartName;
  /** Description of the store's content. */
  readonly store: string;
  readonly system: string;
  readonly run: number;
  readonly readings: Readings;
}

/** Values indexed by run. A run without the value has NaN. */
type Series = readonly number[];

const unique = <Value>(values: readonly Value[]): Value[] => [...new Set(values)];
const titleOf = (system: string): string => system.replace("ours", "etcd-ts");
const divide = (dividends: Series, divisors: Series): Series =>
  dividends.map((value, run) => value / (divisors[run] ?? Number.NaN));

function seriesOf(results: readonly Result[], system: string, label: string): Series {
  return Array.from(
    { length: Math.max(0, ...results.map(({ run }) => run)) },
    (_, i) => results.find((each) => each.system === system && each.run === i + 1)?.readings[label] ?? Number.NaN,
  );
}

function formatMedian(series: Series): string {
  const value = median(series.filter((each) => Number.isFinite(each)));
  return formatNumber(value, Number.isInteger(value) || value >= 100 ? 0 : value >= 10 ? 1 : 2);
}

const formatRatios = (ratios: Series): string => formatRuns(ratios, ratios.some((each) => each < 0.1) ? 3 : 2, " ×");

function partRows(results: readonly Result[]): Rows {
  const systems = unique(results.map(({ system }) => system));
  const pairs = [
    ["ours", "etcd"],
    ["ours", "baseline"],
    ["ours, compressed", "ours"],
  ].filter((pair) => pair.every((system) => systems.includes(system)));
  const ratioTitles = pairs.map((pair) => (pairs.length === 1 ? "ratio" : pair.map(titleOf).join(" / ")));
  // The run with the most readings determines their order.
  const labels = results.map(({ readings }) => Object.keys(readings)).sort((a, b) => b.length - a.length);
  const rows = unique(labels.flat()).map((label) => {
    const of = (system: string): Series => seriesOf(results, system, label);
    const ratios = pairs.map(([dividend, divisor]) => formatRatios(divide(of(dividend!), of(divisor!))));
    return [label, ...systems.map((system) => formatMedian(of(system))), ...ratios];
  });
  return [[`${results[0]!.part}: ${results[0]!.store}`, ...systems.map(titleOf), ...ratioTitles], ...rows];
}

/** Returns the goals for which there are results. The results of a part are in order of increasing store size. */
function goalRows(results: readonly Result[]): Rows {
  const storesOf = (part: PartName): string[] =>
    unique(results.filter((each) => each.part === part).map(({ store }) => store));
  const largest = (part: PartName): string | undefined => storesOf(part).at(-1);
  const of = (part: PartName, label: string, system = "ours", store = largest(part)): Series =>
    seriesOf(
      results.filter((each) => each.part === part && each.store === store),
      system,
      label,
    );
  const toEtcd = (part: PartName, label: string): Series => divide(of(part, label), of(part, label, "etcd"));
  const [p99, p999, rate] = ["window: p99, ms", "window: p99.9, ms", "highest rate with p99 under 25 ms, /s"];
  const [large, small] = [largest("latency"), storesOf("latency").slice(0, -1)[0] ?? ""];
  const growth = (label: string): Series => divide(of("latency", label), of("latency", label, "ours", small));
  // If etcd passed at no rate, the lowest rate at which it failed gives a lower bound for the ratio.
  const etcdFailed = of("rate", "lowest rate that exceeded it, /s", "etcd");
  const etcdPassed = of("rate", rate, "etcd");
  const rateRatios = divide(
    of("rate", rate),
    etcdPassed.map((passed, run) => (passed === 0 ? etcdFailed[run]! : passed)),
  );
  const bound = etcdPassed.includes(0) ? " (a lower bound)" : "";
  const limited = largest("memory-limit");
  const limitRatios = divide(of("memory-limit", p99), of("latency", p99, "ours", limited));
  const sizeLabels = Object.keys(results.find(({ part }) => part === "file-size")?.readings ?? {});
  const worstSize = Math.max(...sizeLabels.flatMap((label) => toEtcd("file-size", label)));
  const goals: [goal: string, ratios: Series, limit: string, target: string][] = [
    [`p99 with ${large}, relative to etcd`, toEtcd("latency", p99), "≤ 0.05", "0.005"],
    [`p99 with ${large}, relative to ${small}`, growth(p99), "≤ 2", "1.2"],
    [`p99.9 with ${large}, relative to ${small}`, growth(p999), "≤ 2", "1.2"],
    [`highest rate with ${largest("rate")}, relative to etcd${bound}`, rateRatios, "≥ 4", "10"],
    [
      "throughput during a compaction, relative to none",
      of("compaction", "during, relative to without"),
      "≥ 0.8",
      "0.95",
    ],
    [`p99 with ${limited} under the memory limit, relative to none`, limitRatios, "≤ 3", "1.5"],
    [`cold restart with ${largest("restart")}, relative to etcd`, toEtcd("restart", "cold restart, s"), "≤ 0.4", "0.1"],
    ["file size at the worst value size, relative to etcd", [worstSize], "–", "1"],
  ];
  const rows = goals
    .filter(([, ratios]) => ratios.some((ratio) => Number.isFinite(ratio)))
    .map(([goal, ratios, ...limits]) => [goal, formatRatios(ratios), ...limits]);
  return [["goal", "measured", "limit", "target"], ...rows];
}

export function tablesOf(results: readonly Result[]): Rows[] {
  const keyOf = ({ part, store }: Result): string => `${part} ${store}`;
  const parts = unique(results.map(keyOf)).map((key) => partRows(results.filter((each) => keyOf(each) === key)));
  return [...parts, goalRows(results)].filter((rows) => rows.length > 1);
}
