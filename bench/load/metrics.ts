/** Reads a server's /metrics. etcd-ts and etcd expose the same series. */

/**
 * A Prometheus histogram. Buckets hold cumulative counts in ascending order of their upper bounds; the last bound is
 * infinite.
 */
export interface Histogram {
  readonly count: number;
  readonly sum: number;
  readonly buckets: readonly (readonly [bound: number, count: number])[];
}

/** One scrape of all series. */
export class Metrics {
  readonly #lines: readonly string[];

  constructor(text: string) {
    this.#lines = text.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  }

  /** Scrapes a server. `origin` consists of scheme, host and port. */
  static async read(origin: string): Promise<Metrics> {
    const response = await fetch(`${origin}/metrics`, { signal: AbortSignal.timeout(scrapeTimeoutMs) });
    if (!response.ok) throw new Error(`${origin}/metrics: ${response.status} ${response.statusText}`);
    return new Metrics(await response.text());
  }

  /** Returns the sum over all label values, or NaN if there is no such series. */
  value(name: string): number {
    const values = this.#lines.filter((line) => nameOf(line) === name).map(valueOf);
    return values.length === 0 ? Number.NaN : values.reduce((sum, value) => sum + value, 0);
  }

  /** Returns the value of each series with this name, by the text of its labels. */
  series(name: string): Map<string, number> {
    const lines = this.#lines.filter((line) => nameOf(line) === name);
    return new Map(lines.map((line) => [line.slice(name.length, line.lastIndexOf(" ")), valueOf(line)]));
  }

  /** Returns the value of a label in the first series with this name. */
  label(name: string, label: string): string | undefined {
    return labelOf(this.#lines.find((line) => nameOf(line) === name) ?? "", label);
  }

  /** Returns the series in which a label has this value. */
  where(label: string, value: string): Metrics {
    return new Metrics(this.#lines.filter((line) => labelOf(line, label) === value).join("\n"));
  }

  /** Returns a histogram summed over all labels except `le`. It is empty if there is no such series. */
  histogram(name: string): Histogram {
    const counts = new Map<number, number>();
    for (const line of this.#lines) {
      const bound = nameOf(line) === `${name}_bucket` ? labelOf(line, "le") : undefined;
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
const labelOf = (line: string, label: string): string | undefined =>
  new RegExp(`[{,]${label}="([^"]+)"`).exec(line)?.[1];
const valueOf = (line: string): number => Number(line.slice(line.lastIndexOf(" ") + 1));

function combine(a: Histogram, b: Histogram, sign: 1 | -1): Histogram {
  const at = (bound: number): number => b.buckets.find(([each]) => each === bound)?.[1] ?? 0;
  return {
    count: a.count + sign * b.count,
    sum: a.sum + sign * b.sum,
    buckets: a.buckets.map(([bound, count]) => [bound, count + sign * at(bound)]),
  };
}

/** Returns the histogram of the observations made between two scrapes. */
export const histogramDelta = (before: Histogram, after: Histogram): Histogram => combine(after, before, -1);

export const histogramSum = (a: Histogram, b: Histogram): Histogram => combine(a, b, 1);

/**
 * Estimates a quantile like Prometheus's histogram_quantile, by linear interpolation within a bucket. Returns NaN if
 * there are no observations.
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

/** Returns the fraction of observations that were at most `bound`, which must be one of the bucket bounds. */
export function shareWithin({ count, buckets }: Histogram, bound: number): number {
  return (buckets.find(([each]) => each === bound)?.[1] ?? Number.NaN) / count;
}

export const meanMs = ({ sum, count }: Histogram): number => (count === 0 ? 0 : (1000 * sum) / count);

/** Returns a value that no observation exceeds: the bound of the highest bucket in use, or the sum if that is lower. */
export function upperBound({ count, sum, buckets }: Histogram): number {
  return Math.min(sum, buckets.find(([, upTo]) => upTo >= count)?.[0] ?? 0);
}

export const peerRoundTrips = "etcd_network_peer_round_trip_time_seconds";
export const walFsync = "etcd_disk_wal_fsync_duration_seconds";
