/** Test helpers that load a configuration as the etcd command does. */
import assert from "node:assert/strict";
import { ConfigError, type Config } from "./config.js";
import { UsageError } from "./flag-syntax.js";
import { loadConfig, LoadError } from "./load.js";
import type { ConfigWarning } from "./ignored-settings.js";

export type Env = Readonly<Record<string, string>>;

export function load(args: readonly string[], env: Env = {}): { config: Config; warnings: readonly ConfigWarning[] } {
  const loaded = loadConfig(args, env);
  assert.equal(loaded.kind, "config");
  return loaded as { config: Config; warnings: readonly ConfigWarning[] };
}

export const config = (...args: string[]): Config => load(args).config;

/** Expects loading to fail, and returns the exit code and the error message. */
export function failure(args: readonly string[], env: Env = {}): readonly [2 | 1, string] {
  try {
    loadConfig(args, env);
  } catch (error) {
    if (error instanceof UsageError) return [2, error.message];
    if (error instanceof ConfigError || error instanceof LoadError) return [1, error.message];
    throw error;
  }
  return assert.fail(`${args.join(" ")} was accepted`);
}
