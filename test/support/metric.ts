/** What a member counts, for tests that look at one figure. */
import { HttpClient } from "./http.js";
import { until } from "./until.js";

/** The value of a metric; `pattern` is a regular expression of its name and labels. NaN when /metrics has none. */
export const readMetric = async (port: number, pattern: string): Promise<number> => {
  const client = new HttpClient(port);
  try {
    const reply = await client.send({ method: "GET", path: "/metrics" });
    return Number(new RegExp(`^${pattern} (\\S+)$`, "m").exec(reply.body.toString())?.[1] ?? Number.NaN);
  } finally {
    client.close();
  }
};

/** Returns once the metric has this value; no event tells of it. */
export const metricBecomes = async (port: number, name: string, value: number): Promise<void> => {
  let seen = Number.NaN;
  const hasValue = async (): Promise<boolean> => (seen = await readMetric(port, name)) === value;
  await until(hasValue, () => `${name} is ${seen}, not ${value}`);
};
