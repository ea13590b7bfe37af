/**
 * Runs scenarios with boundary cases as tests. A round runs each scenario with the same seed. MINUTES=n repeats rounds
 * with consecutive seeds for that long, and sends all cases in each instead of a sample. To repeat a round of such a run,
 * pass its seed as SEED, with MINUTES=0.
 */
import { test, type TestContext } from "node:test";
import { chooseSeed, newSeed } from "../../support/index.js";
import { Round, type RoundOptions } from "./round.js";

export type Scenario = (round: Round, t: TestContext) => Promise<void>;

const minutes = process.env["MINUTES"];

/** A low --max-request-bytes keeps the cases at the size limits cheap. One in four long rounds uses the default. */
function optionsOf(seed: number): RoundOptions {
  if (minutes === undefined) return { seed, pairs: 500, stride: 13, sizeLimitStride: 13, requestBytesMax: 96 << 10 };
  if (seed % 4 === 0) return { seed, pairs: 1000, stride: 1, sizeLimitStride: 17, requestBytesMax: 1536 << 10 };
  return { seed, pairs: 1000, stride: 1, sizeLimitStride: 1, requestBytesMax: 96 << 10 };
}

/** `scenarios` is indexed by the titles of the tests. */
export async function testInRounds(scenarios: Readonly<Record<string, Scenario>>, skip: string | false): Promise<void> {
  const endMs = performance.now() + Number(minutes ?? 0) * 60_000;
  let seed = minutes === undefined ? chooseSeed() : newSeed();
  do {
    const options = optionsOf(seed++);
    for (const [name, scenario] of Object.entries(scenarios))
      await test(`${name} (seed ${options.seed})`, { skip }, (t) => scenario(new Round(t, options), t));
  } while (performance.now() < endMs && skip === false);
}
