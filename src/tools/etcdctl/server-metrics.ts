/** Fetches and parses a member's /metrics, for `check` and `top`. */
import { fetchText, type TlsOptions } from "../../client/index.js";

/** Metric values by name, summed over all series. gRPC metrics also appear per method, under the key "name method". */
export type Metrics = ReadonlyMap<string, number>;

/** Fetches the endpoint's metrics. Throws if the request fails. */
export async function readMetrics(endpoint: string, tls: TlsOptions | undefined): Promise<Metrics> {
  const url = /^https?:\/\//.test(endpoint) ? endpoint : `http${tls === undefined ? "" : "s"}://${endpoint}`;
  const metrics = new Map<string, number>();
  const add = (name: string, value: number): void => void metrics.set(name, (metrics.get(name) ?? 0) + value);
  for (const line of (await fetchText(`${url}/metrics`, tls)).split("\n")) {
    const match = /^([a-z_]+)(?:\{(.*)\})? (\S+)$/.exec(line);
    if (match === null) continue;
    const [, name = "", labels = "", value] = match;
    const method = /grpc_method="([^"]*)"/.exec(labels)?.[1];
    add(name, Number(value));
    if (method !== undefined) add(`${name} ${method}`, Number(value));
  }
  return metrics;
}
