/** Helpers for tests that check a single metric of a member. */
import { HttpClient } from "./http.js";
import { until } from "./until.js";

/** Returns the value of each series that `pattern` matches, a regular expression for a metric's name and labels. */
async function readSeries(port: number, pattern: string): Promise<number[]> {
  const client = new HttpClient(port);
  try {
    const reply = await client.send({ method: "GET", path: "/metrics" });
    return [...reply.body.toString().matchAll(new RegExp(`^${pattern} (\\S+)$`, "gm"))].map((match) =>
      Number(match[1]),
    );
  } finally {
    client.close();
  }
}

/** Returns the value of the first series that `pattern` matches, or NaN if there is none. */
export const readMetric = async (port: number, pattern: string): Promise<number> =>
  (await readSeries(port, pattern))[0] ?? Number.NaN;

/** Polls until the highest value among the series that `pattern` matches is `value`. */
export const metricBecomes = async (port: number, pattern: string, value: number): Promise<void> => {
  let seen = Number.NaN;
  const hasValue = async (): Promise<boolean> => (seen = Math.max(...(await readSeries(port, pattern)))) === value;
  await until(hasValue, () => `${pattern} is ${seen}, not ${value}`);
};
