/**
 * A per-thread metrics registry that renders the Prometheus text format. /metrics merges the texts of all threads with
 * `mergeTexts`. Hot paths keep a reference to a series (`metric.with({op: "Put"})`) and call `inc` or `observe` on it,
 * which involves no lookup or allocation. As in Go's client, a vector without series is not printed.
 *
 * prom-client is used only for the process metrics (process-metrics.ts), because it is too slow for hot paths. On Node
 * 20, with the series already looked up, it takes 470 ns per histogram observation and 68 ns per counter increment,
 * against 14 ns and 4 ns here. Applying a put updates several metrics and takes 8 µs in total. prom-client cannot be
 * used just for rendering either: counts that Rust accumulates in bulk cannot be loaded into its counters and
 * histograms, and all text would be generated twice.
 */
import { assert, fail } from "../base/index.js";
import { definitions, type MetricDefinition, type MetricName, type NameOf } from "./definitions.js";

/** Label values by label name. */
type Labels = Readonly<Record<string, string>>;

/** Length of the text that `textInSlices` renders in one slice, about 100 lines. */
const sliceLength = 12 << 10;

/** One series of a counter or gauge. */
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

/** One series of a histogram. Counts are stored per bucket and made cumulative when printed. */
export class Histogram {
  readonly #bounds: Float64Array;
  /** Observations per bucket. The last element is the +Inf bucket. */
  readonly counts: Float64Array;
  sum = 0;

  constructor(bounds: readonly number[]) {
    this.#bounds = Float64Array.from(bounds);
    this.counts = new Float64Array(bounds.length + 1);
  }

  observe(value: number): void {
    this.observeTimes(value, 1);
  }

  /** Records `times` observations of `value`. */
  observeTimes(value: number, times: number): void {
    const bounds = this.#bounds;
    let i = 0;
    while (i < bounds.length && value > bounds[i]!) i++;
    this.counts[i]! += times;
    this.sum += value * times;
  }

  /**
   * Replaces the state with counts accumulated elsewhere (in Rust): the observations per bucket, +Inf last, and their
   * sum.
   */
  load(counts: ArrayLike<number>, sum: number): void {
    if (counts.length !== this.counts.length) {
      fail("histogram: bucket counts do not match the bounds", { counts: counts.length, buckets: this.counts.length });
    }
    this.counts.set(counts);
    this.sum = sum;
  }

  /** Returns each upper bound with its cumulative count, +Inf last. */
  cumulative(): [number, number][] {
    let total = 0;
    return Array.from(this.counts, (count, i) => [this.#bounds[i] ?? Infinity, (total += count)]);
  }
}

/** A named metric, which holds one series per combination of label values. */
export class Metric<Series> {
  readonly name: MetricName;
  readonly definition: MetricDefinition;
  readonly #series = new Map<string, Series>();
  #sorted: [string, Series][] | null = null;
  readonly #createSeries: () => Series;

  constructor(name: MetricName, createSeries: () => Series) {
    this.name = name;
    this.definition = definitions[name];
    this.#createSeries = createSeries;
  }

  /** All series with their formatted labels, sorted by those. Later changes do not affect the array. */
  get sorted(): readonly (readonly [string, Series])[] {
    return (this.#sorted ??= [...this.#series].sort((a, b) => (a[0] < b[0] ? -1 : 1)));
  }

  /** Returns the series with these labels, creating it on first use. Hot paths should keep the result. */
  with(labels: Labels): Series {
    const key = this.#key(labels);
    let series = this.#series.get(key);
    if (series === undefined) {
      this.#series.set(key, (series = this.#createSeries()));
      this.#sorted = null;
    }
    return series;
  }

  /** Removes a series, so that it is no longer exported. */
  remove(labels: Labels): void {
    this.#series.delete(this.#key(labels));
    this.#sorted = null;
  }

  /** Drops all series. */
  clear(): void {
    this.#series.clear();
    this.#sorted = null;
  }

  /** Formats the labels, sorted by name as Go's client prints them. */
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

/** The set of metrics that one thread exports. */
export class Registry {
  readonly #metrics = new Map<MetricName, Metric<Value> | Metric<Histogram>>();
  readonly #collectors: (() => void)[] = [];

  /** Registers a counter without labels. */
  counter(name: NameOf<"counter">): Value {
    return this.counterVector(name).with({});
  }

  counterVector(name: NameOf<"counter">): Metric<Value> {
    return this.#add(new Metric(name, () => new Value()));
  }

  /** Registers a gauge without labels. */
  gauge(name: NameOf<"gauge">): Value {
    return this.gaugeVector(name).with({});
  }

  gaugeVector(name: NameOf<"gauge">): Metric<Value> {
    return this.#add(new Metric(name, () => new Value()));
  }

  /** Registers a histogram without labels. */
  histogram(name: NameOf<"histogram">): Histogram {
    return this.histogramVector(name).with({});
  }

  histogramVector(name: NameOf<"histogram">): Metric<Histogram> {
    const { buckets } = definitions[name];
    return this.#add(new Metric(name, () => new Histogram(buckets)));
  }

  /** Registers a callback that runs before each scrape, to update metrics whose values are maintained elsewhere. */
  onCollect(collect: () => void): void {
    this.#collectors.push(collect);
  }

  /** Renders all metrics in the Prometheus text format, sorted by name. */
  text(): string {
    return [...this.#slices()].join("");
  }

  /** Like `text`, but awaits `pause` between slices, so that a scrape does not delay the thread's requests. */
  async textInSlices(pause: () => Promise<void>): Promise<string> {
    let text = "";
    for (const slice of this.#slices()) {
      text += slice;
      await pause();
    }
    return text;
  }

  /** A slice never ends within a histogram, whose buckets, sum and count must agree. */
  *#slices(): Generator<string> {
    for (const collect of this.#collectors) collect();
    let text = "";
    for (const name of [...this.#metrics.keys()].sort()) {
      const { definition, sorted } = this.#metrics.get(name)!;
      if (sorted.length > 0) text += `# HELP ${name} ${definition.help}\n# TYPE ${name} ${definition.kind}\n`;
      for (const [labels, series] of sorted) {
        text +=
          series instanceof Histogram ? histogramText(name, labels, series) : sampleLine(name, labels, series.value);
        if (text.length < sliceLength) continue;
        yield text;
        text = "";
      }
    }
    yield text;
  }

  #add<M extends Metric<Value> | Metric<Histogram>>(metric: M): M {
    assert(!this.#metrics.has(metric.name), `metric ${metric.name} is registered twice`);
    this.#metrics.set(metric.name, metric);
    return metric;
  }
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

/** Formats a number as Go's client does: in the shortest form, with an exponent below 1e-4 and from 1e6 upward. */
function formatNumber(value: number): string {
  if (value === 0 || (Math.abs(value) >= 1e-4 && Math.abs(value) < 1e6)) return String(value);
  if (!Number.isFinite(value)) return Number.isNaN(value) ? "NaN" : value > 0 ? "+Inf" : "-Inf";
  const [mantissa, exponent] = value.toExponential().split("e") as [string, string];
  const power = Number(exponent);
  const digits = String(Math.abs(power)).padStart(2, "0");
  return `${mantissa}e${power < 0 ? "-" : "+"}${digits}`;
}

/**
 * Merges the texts of several threads into one block per metric, sorted by name. If two threads export the same metric,
 * their series share one HELP and TYPE header, so the threads must use different labels.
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
