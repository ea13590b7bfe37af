/**
 * Configuration: the option table, and how a Config is made from flags, environment and file.
 * Thread: main, at start. Nothing else in the server reads `process.env` or `process.argv`.
 * Invariants: a Config is frozen and whole; a file that is not understood is refused, never left aside.
 *
 *   const loaded = loadConfig(process.argv.slice(2), process.env); // throws UsageError, ConfigError, LoadError
 *   if (loaded.kind === "config") start(loaded.config, loaded.warnings);
 *   config.electionTimeout;                                        // --election-timeout, milliseconds
 *   hasFeature(config, "CompactHashCheck");
 *
 * An option is one row of `options.ts`: flag, environment variable, file key, help and documentation follow from it.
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
export { addressText, parseUrls, type EtcdUrl } from "./go-url.js";
export { parseDurationMs, printDuration } from "./kinds.js";
export { logRotation, readRotation } from "./log-rotation.js";
export { memberAddress } from "./member-address.js";
export { requestRates, type RequestRate } from "./request-rates.js";
export { UsageError } from "./flag-syntax.js";
export { loadConfig, LoadError } from "./load.js";
export type { ConfigWarning } from "./ignored-settings.js";
export { options, type OptionName } from "./options.js";
