/** What a server's /metrics says; ours and etcd's have the same series. */

/** A histogram's counts: how many observations were at most each bound, ascending; the last bound is infinite. */
export interface Histogram {
  readonly count: number;
  readonly sum: number;
  readonly buckets: readonly (readonly [bound: number, count: number])[];
}

/** One reading of all series. */
export class Metrics {
  readonly #lines: readonly string[];

  constructor(text: string) {
    this.#lines = text.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  }

  /** `origin` is scheme, host and port. */
  static async read(origin: string): Promise<Metrics> {
    const response = await fetch(`${origin}/metrics`, { signal: AbortSignal.timeout(scrapeTimeoutMs) });
    if (!response.ok) throw new Error(`${origin}/metrics: ${response.status} ${response.statusText}`);
    return new Metrics(await response.text());
  }

  /** The sum over all labels; NaN when there is no such series. */
  value(name: string): number {
    const values = this.#lines.filter((line) => nameOf(line) === name).map(valueOf);
    return values.length === 0 ? Number.NaN : values.reduce((sum, value) => sum + value, 0);
  }

  /** All labels but the bound together; empty when there is no such series. */
  histogram(name: string): Histogram {
    const counts = new Map<number, number>();
    for (const line of this.#lines) {
      const bound = nameOf(line) === `${name}_bucket` ? /[{,]le="([^"]+)"/.exec(line)?.[1] : undefined;
      if (bound === undefined) continue;
      const key = bound === "+Inf" ? Number.POSITIVE_INFINITY : Number(bound);
      counts.set(key, (counts.get(key) ?? 0) + valueOf(line));
    }
    const of = (suffix: string): number => this.value(`${name}_${suffix}`) || 0;
    return { count: of("count"), sum: of("sum"), buckets: [...counts].sort(([a], [b]) => a - b) };
  }
}

const scrapeTimeoutMs = 10_000;

const nameOf = (line: string): string => /^[^{ ]+/.exec(line)![0];
const valueOf = (line: string): number => Number(line.slice(line.lastIndexOf(" ") + 1));

/** What was observed between two readings. */
export function histogramDelta(before: Histogram, after: Histogram): Histogram {
  const at = (bound: number): number => before.buckets.find(([each]) => each === bound)?.[1] ?? 0;
  return {
    count: after.count - before.count,
    sum: after.sum - before.sum,
    buckets: after.buckets.map(([bound, count]) => [bound, count - at(bound)]),
  };
}

/**
 * The value below which that share of all observations lies, as Prometheus' histogram_quantile has it: between two bounds
 * they are taken to be spread evenly. NaN when there are none.
 */
export function quantile({ count, buckets }: Histogram, share: number): number {
  const wanted = share * count;
  let [lower, below] = [0, 0];
  for (const [bound, upTo] of count === 0 ? [] : buckets) {
    if (upTo >= wanted) {
      return Number.isFinite(bound) ? lower + ((bound - lower) * (wanted - below)) / (upTo - below) : lower;
    }
    [lower, below] = [bound, upTo];
  }
  return Number.NaN;
}

/** The share of all observations that were at most `bound`, which is one of the histogram's. */
export function shareWithin({ count, buckets }: Histogram, bound: number): number {
  return (buckets.find(([each]) => each === bound)?.[1] ?? Number.NaN) / count;
}

export const walFsync = "etcd_disk_wal_fsync_duration_seconds";
