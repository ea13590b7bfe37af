/** Fetches a member's /metrics, and parses the Prometheus text format. */
import { fetchText } from "./fetch-text.js";
import type { TlsOptions } from "./tls-options.js";

interface Sample {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

const samplePattern = /^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? (\S+)/;
const labelPattern = /(\w+)="((?:[^"\\]|\\.)*)"/g;

const parseNumber = (text: string): number => Number(text.replace("Inf", "Infinity"));

export class Metrics {
  readonly #samples = new Map<string, Sample[]>();

  constructor(text: string) {
    for (const line of text.split("\n")) {
      const [, name, labelText = "", value = ""] = samplePattern.exec(line) ?? [];
      if (name === undefined) continue;
      const labels: Record<string, string> = {};
      for (const [, label = "", escaped = ""] of labelText.matchAll(labelPattern))
        labels[label] = escaped.replace(/\\(.)/g, (_, char: string) => (char === "n" ? "\n" : char));
      if (!this.#samples.has(name)) this.#samples.set(name, []);
      this.#samples.get(name)!.push({ labels, value: parseNumber(value) });
    }
  }

  /** Returns all series of a metric. */
  series(name: string): readonly Sample[] {
    return this.#samples.get(name) ?? [];
  }

  /** Returns the sum of all series of a metric, or undefined if it has none. */
  get(name: string): number | undefined {
    return this.#samples.get(name)?.reduce((sum, { value }) => sum + value, 0);
  }

  /** Returns the cumulative buckets of a histogram in ascending order. Only series with the given labels count. */
  buckets(name: string, labels: Sample["labels"] = {}): [bound: number, count: number][] {
    const cumulative = new Map<number, number>();
    for (const sample of this.series(`${name}_bucket`)) {
      if (Object.entries(labels).some(([label, value]) => sample.labels[label] !== value)) continue;
      const bound = parseNumber(sample.labels["le"] ?? "");
      cumulative.set(bound, (cumulative.get(bound) ?? 0) + sample.value);
    }
    return [...cumulative].sort(([a], [b]) => a - b);
  }

  /**
   * Returns how many observations of a histogram are certain to exceed `seconds`, and how many there are in all. Only
   * series with the given labels count.
   */
  countAbove(name: string, seconds: number, labels: Sample["labels"] = {}): { above: number; total: number } {
    const buckets = this.buckets(name, labels);
    const total = buckets.find(([bound]) => bound === Infinity)?.[1] ?? 0;
    return { above: total - (buckets.find(([bound]) => bound >= seconds)?.[1] ?? 0), total };
  }
}

/** Returns the /metrics of an endpoint, which is a URL or host:port. Throws if the request fails or times out. */
export function fetchMetricsText(endpoint: string, tls: TlsOptions | undefined): Promise<string> {
  return fetchText(endpoint, "/metrics", tls);
}

export async function fetchMetrics(endpoint: string, tls: TlsOptions | undefined): Promise<Metrics> {
  return new Metrics(await fetchMetricsText(endpoint, tls));
}
