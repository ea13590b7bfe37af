/** The seeds of randomized tests. SEED is a number, or "new" for a random one. Only this file reads it. */
import { randomInt } from "node:crypto";
import { isLongRun } from "./test-tier.test-support.js";

/** Returns a random seed. It leaves room for consecutive seeds below 2^32. */
export const randomSeed = (): number => randomInt(2 ** 31);

/** Returns the value of SEED, if it is set. A new seed is printed once, and child processes inherit it. */
export function givenSeed(): number | undefined {
  if (process.env["SEED"] === "new") {
    process.env["SEED"] = String(randomSeed());
    process.stderr.write(`SEED=${process.env["SEED"]}\n`);
  }
  const given = process.env["SEED"];
  if (given === undefined) return undefined;
  if (!/^\d+$/.test(given) || !Number.isSafeInteger(Number(given)))
    throw new Error(`SEED=${given} is neither a non-negative integer nor "new"`);
  return Number(given);
}

/** Returns the seed for a test. It is fixed unless SEED is set, so that a commit that passed once passes again. */
export const chooseSeed = (fixed = 1): number => givenSeed() ?? fixed;

/** Returns the first seed for a search for new bugs. It is random unless SEED is set. */
export const newSeed = (): number => givenSeed() ?? randomSeed();

/** Returns whether a test with many seeds runs only the given one. With LONG=1, SEED is the first of them instead. */
export const isReplay = (): boolean => givenSeed() !== undefined && !isLongRun();

/** Returns `count` consecutive seeds and those that have found bugs, or only the seed to replay. */
export function chooseSeeds(count: number, regressions: readonly number[] = []): number[] {
  const first = chooseSeed();
  return isReplay() ? [first] : [...Array.from({ length: count }, (_, i) => first + i), ...regressions];
}
