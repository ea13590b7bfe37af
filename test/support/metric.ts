/** Helpers for tests that check a single metric of a member. */
import { HttpClient } from "./http.js";
import { until } from "./until.js";

/**
 * Returns a metric's value, or NaN if /metrics does not have it. `pattern` is a regular expression for its name and
 * labels.
 */
export const readMetric = async (port: number, pattern: string): Promise<number> => {
  const client = new HttpClient(port);
  try {
    const reply = await client.send({ method: "GET", path: "/metrics" });
    return Number(new RegExp(`^${pattern} (\\S+)$`, "m").exec(reply.body.toString())?.[1] ?? Number.NaN);
  } finally {
    client.close();
  }
};

/** Polls until the metric has the given value. */
export const metricBecomes = async (port: number, name: string, value: number): Promise<void> => {
  let seen = Number.NaN;
  const hasValue = async (): Promise<boolean> => (seen = await readMetric(port, name)) === value;
  await until(hasValue, () => `${name} is ${seen}, not ${value}`);
};
