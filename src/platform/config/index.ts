/**
 * Server configuration: the option table, and loading a `Config` from flags, environment variables or a file.
 *
 * Thread: main, at startup. No other part of the server reads `process.env` or `process.argv`.
 *
 * Invariants: a `Config` is frozen and has a value for every option. A file that cannot be parsed is an error and is
 * never ignored.
 *
 *   const loaded = loadConfig(process.argv.slice(2), process.env); // throws UsageError, ConfigError, LoadError
 *   if (loaded.kind === "config") start(loaded.config, loaded.warnings);
 *   config.electionTimeout;                                        // --election-timeout, milliseconds
 *   hasFeature(config, "CompactHashCheck");
 *
 * Each option is one entry in `options.ts`, from which its flag, environment variable, file key, help and documentation
 * are derived.
 */
export { autoCompactionRule, type AutoCompactionRule } from "./auto-compaction.js";
export {
  cipherSuiteIds,
  cipherSuitesError,
  unsupportedCipherSuites,
  unsupportedCipherSuitesMessage,
} from "./cipher-suites.js";
export { ConfigError, makeConfig, printConfig, type Config } from "./config.js";
export { featureGateStates, gateLines, hasFeature } from "./feature-gates.js";
export { helpText, usageText } from "./help.js";
export { addressText, parseUrls } from "./go-url.js";
export { parseDurationMs } from "./kinds.js";
export { logRotation, readRotation } from "./log-rotation.js";
export { memberAddress } from "./member-address.js";
export { requestRates, type RequestRate } from "./request-rates.js";
export { UsageError } from "./flag-syntax.js";
export { loadConfig, LoadError, withoutSecrets } from "./load.js";
export type { ConfigWarning } from "./ignored-settings.js";
export { options, type OptionName } from "./options.js";
