/**
 * A thread's metrics and their Prometheus text. Each thread has a registry of its own; /metrics joins the texts of all
 * threads (`mergeTexts`). Hot code holds a series (`metric.with({op: "Put"})`) and calls `inc` or `observe` on it:
 * no look-up and no allocation there. A vector without series prints nothing, as in Go's client.
 *
 * Why not prom-client, which prints the process' metrics (process-metrics.ts): measured on Node 20 with a series held by
 * its caller, its histogram takes 470 ns an observation and its counter 68 ns, these 14 and 4 ns; an applied put moves
 * several of them and takes 8 µs in all. Printing alone by it is no way out: what is counted in Rust, in bulk, cannot be
 * put into its counters and histograms, which only go up by what they observe, and all texts would be made twice.
 */
import { assert, fail } from "../base/index.js";
import { definitions, type MetricDefinition, type MetricName, type NameOf } from "./definitions.js";

/** Values of a metric's labels. */
type Labels = Readonly<Record<string, string>>;

/** One number that moves: a series of a counter or gauge. */
export class Value {
  value = 0;

  inc(by = 1): void {
    this.value += by;
  }

  dec(by = 1): void {
    this.value -= by;
  }

  set(value: number): void {
    this.value = value;
  }
}

/** One series of a histogram. Counts are kept by bucket and summed up when printed. */
export class Histogram {
  readonly #bounds: Float64Array;
  /** One more than bounds: the last is above all of them. */
  readonly counts: Float64Array;
  sum = 0;

  constructor(bounds: readonly number[]) {
    this.#bounds = Float64Array.from(bounds);
    this.counts = new Float64Array(bounds.length + 1);
  }

  observe(value: number): void {
    this.observeTimes(value, 1);
  }

  /** Observes `value` so many times. */
  observeTimes(value: number, times: number): void {
    const bounds = this.#bounds;
    let i = 0;
    while (i < bounds.length && value > bounds[i]!) i++;
    this.counts[i]! += times;
    this.sum += value * times;
  }

  /** Takes over what was counted elsewhere (in Rust): observations in each bucket, +Inf last, and their sum. */
  load(counts: ArrayLike<number>, sum: number): void {
    if (counts.length !== this.counts.length) {
      fail("histogram: bucket counts do not match the bounds", { counts: counts.length, buckets: this.counts.length });
    }
    this.counts.set(counts);
    this.sum = sum;
  }

  /** Upper bounds with their cumulative counts, +Inf last. */
  cumulative(): [number, number][] {
    let total = 0;
    return Array.from(this.counts, (count, i) => [this.#bounds[i] ?? Infinity, (total += count)]);
  }
}

/** A named metric: its series by their labels. */
export class Metric<Series> {
  readonly name: MetricName;
  readonly definition: MetricDefinition;
  readonly series = new Map<string, Series>();
  readonly #createSeries: () => Series;

  constructor(name: MetricName, createSeries: () => Series) {
    this.name = name;
    this.definition = definitions[name];
    this.#createSeries = createSeries;
  }

  /** The series with these labels, made at the first call. Keep it where it is used often. */
  with(labels: Labels): Series {
    const key = this.#key(labels);
    let series = this.series.get(key);
    if (series === undefined) this.series.set(key, (series = this.#createSeries()));
    return series;
  }

  /** Drops a series: it is no longer printed. */
  remove(labels: Labels): void {
    this.series.delete(this.#key(labels));
  }

  /** Drops all series. */
  clear(): void {
    this.series.clear();
  }

  /** The printed form of the labels, sorted by name as Go's client prints them. */
  #key(labels: Labels): string {
    const names = this.definition.labels ?? [];
    const given = Object.keys(labels);
    if (names.length !== given.length) {
      fail("metric: labels do not match", { metric: this.name, labels: names.join(), given: given.join() });
    }
    return names
      .toSorted()
      .map((name) => `${name}="${escapeLabelValue(labels[name] ?? "")}"`)
      .join(",");
  }
}

/** What a thread exports. */
export class Registry {
  readonly #metrics = new Map<MetricName, Metric<Value> | Metric<Histogram>>();
  readonly #collectors: (() => void)[] = [];

  /** A counter without labels. */
  counter(name: NameOf<"counter">): Value {
    return this.counterVector(name).with({});
  }

  counterVector(name: NameOf<"counter">): Metric<Value> {
    return this.#add(new Metric(name, () => new Value()));
  }

  /** A gauge without labels. */
  gauge(name: NameOf<"gauge">): Value {
    return this.gaugeVector(name).with({});
  }

  gaugeVector(name: NameOf<"gauge">): Metric<Value> {
    return this.#add(new Metric(name, () => new Value()));
  }

  /** A histogram without labels. */
  histogram(name: NameOf<"histogram">): Histogram {
    return this.histogramVector(name).with({});
  }

  histogramVector(name: NameOf<"histogram">): Metric<Histogram> {
    const { buckets } = definitions[name];
    return this.#add(new Metric(name, () => new Histogram(buckets)));
  }

  /** `collect` runs before each printing: for values that are counted or known elsewhere. */
  onCollect(collect: () => void): void {
    this.#collectors.push(collect);
  }

  /** The text of all metrics, sorted by name. */
  text(): string {
    for (const collect of this.#collectors) collect();
    const metrics = [...this.#metrics.values()].filter((metric) => metric.series.size > 0);
    return metrics
      .toSorted((a, b) => (a.name < b.name ? -1 : 1))
      .map(metricText)
      .join("");
  }

  #add<M extends Metric<Value> | Metric<Histogram>>(metric: M): M {
    assert(!this.#metrics.has(metric.name), `metric ${metric.name} is registered twice`);
    this.#metrics.set(metric.name, metric);
    return metric;
  }
}

function metricText(metric: Metric<Value> | Metric<Histogram>): string {
  const { help, kind } = metric.definition;
  let text = `# HELP ${metric.name} ${help}\n# TYPE ${metric.name} ${kind}\n`;
  for (const [labels, series] of [...metric.series].toSorted(([a], [b]) => (a < b ? -1 : 1))) {
    text +=
      series instanceof Histogram
        ? histogramText(metric.name, labels, series)
        : sampleLine(metric.name, labels, series.value);
  }
  return text;
}

function histogramText(name: string, labels: string, histogram: Histogram): string {
  const prefix = labels === "" ? "" : `${labels},`;
  const buckets = histogram.cumulative();
  const lines = buckets.map(([bound, count]) =>
    sampleLine(`${name}_bucket`, `${prefix}le="${formatNumber(bound)}"`, count),
  );
  const count = buckets.at(-1)![1];
  return `${lines.join("")}${sampleLine(`${name}_sum`, labels, histogram.sum)}${sampleLine(`${name}_count`, labels, count)}`;
}

function sampleLine(name: string, labels: string, value: number): string {
  return labels === "" ? `${name} ${formatNumber(value)}\n` : `${name}{${labels}} ${formatNumber(value)}\n`;
}

function escapeLabelValue(value: string): string {
  return value.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
}

/** A number as Go's client prints it: the shortest form, with an exponent below 1e-4 and from 1e21 or 1e6 on. */
function formatNumber(value: number): string {
  if (!Number.isFinite(value)) return Number.isNaN(value) ? "NaN" : value > 0 ? "+Inf" : "-Inf";
  const [mantissa, exponent] = value.toExponential().split("e") as [string, string];
  const power = Number(exponent);
  if (power >= -4 && power < 21 && (power < 6 || value === 0)) return String(value);
  const digits = String(Math.abs(power)).padStart(2, "0");
  return `${mantissa}e${power < 0 ? "-" : "+"}${digits}`;
}

/**
 * Joins the texts of several threads: one block a metric, sorted by name. Where two threads export one metric, their
 * series stand under one heading; such threads must use different labels.
 */
export function mergeTexts(texts: readonly string[]): string {
  const blocks = new Map<string, { heading: string; samples: string }>();
  for (const block of texts.flatMap((text) => text.split(/^(?=# HELP )/m))) {
    const match = /^# HELP (\S+) .*\n# TYPE .*\n/.exec(block);
    if (!match) continue;
    const [heading, name] = match as unknown as [string, string];
    const known = blocks.get(name) ?? { heading, samples: "" };
    known.samples += block.slice(heading.length);
    blocks.set(name, known);
  }
  const sorted = [...blocks].toSorted(([a], [b]) => (a < b ? -1 : 1));
  return sorted.map(([, { heading, samples }]) => heading + samples).join("");
}
