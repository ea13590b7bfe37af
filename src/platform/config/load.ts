/**
 * Loads option values from the same sources as etcd: either the command line and ETCD_* environment variables, or only
 * a configuration file. Errors have etcd's messages and exit codes.
 */
import type { Environment } from "../base/index.js";
import { unsupportedCipherSuites, unsupportedCipherSuitesMessage } from "./cipher-suites.js";
import { advertiseDefaultHost } from "./advertise.js";
import { checkBackupSettings, emptySafeguards, unknownKeyWarnings } from "./backup-settings.js";
import { ConfigError, makeConfig, type Config } from "./config.js";
import { readConfigFile } from "./config-file.js";
import { rejectOverridden, securityOptions } from "./dropped-settings.js";
import { hasFeature } from "./feature-gates.js";
import { readCommandLine, UsageError, type CommandLine, type FlagKind } from "./flag-syntax.js";
import { extensionFlagNames } from "./help.js";
import { ignoredSettings } from "./ignored-settings.js";
import { parseBoolean } from "./kinds.js";
import { OptionValueError } from "./option-value-error.js";
import { ignoredFlags, type OptionName } from "./options.js";
import { isSetting, resolveAliases, settings, type SettingName } from "./renamed-options.js";
import type { ConfigWarning } from "./ignored-settings.js";

type LoadResult =
  | { readonly kind: "config"; readonly config: Config; readonly warnings: readonly ConfigWarning[] }
  | { readonly kind: "version" }
  | { readonly kind: "help" };

/** The configuration could not be loaded. As in etcd, this is logged at fatal level, and the exit code is 1. */
export class LoadError extends Error {
  override readonly name = "LoadError";
  readonly fields: Readonly<Record<string, unknown>>;
  constructor(message: string, fields: Readonly<Record<string, unknown>> = {}) {
    super(message);
    this.fields = fields;
  }
}

function variableOf(name: string): string {
  return `ETCD_${name.toUpperCase().replaceAll("-", "_")}`;
}

const hidden = "(not shown)";

/** Returns a valid command line with the values of secret options hidden. */
export function withoutSecrets(args: readonly string[]): string[] {
  const secretFlag = (arg = ""): string | undefined => {
    const [flag, name = ""] = /^--?([^=]+)=?/.exec(arg) ?? [];
    return isSetting(name) && settings.get(name)!.secret === true ? flag : undefined;
  };
  return args.map((arg, i) => {
    if (secretFlag(args[i - 1])?.endsWith("=") === false) return hidden;
    return secretFlag(arg)?.endsWith("=") === true ? secretFlag(arg) + hidden : arg;
  });
}

/**
 * Loads the configuration from the arguments (excluding node and the script) and the environment. Throws UsageError
 * (exit code 2), or LoadError or ConfigError (exit code 1).
 */
export function loadConfig(args: readonly string[], env: Environment): LoadResult {
  const warnings: ConfigWarning[] = [];
  const line = readCommandLine(args, flagKind, extensionFlagNames());
  const { given, special } = readFlags(line, warnings);
  if (line.isHelp) return { kind: "help" };
  if (line.rest[0] !== undefined) throw new ConfigError(`${JSON.stringify(line.rest[0])} is not a valid flag`);
  if (special.version) return { kind: "version" };
  const file = special.configFile ?? env[variableOf("config-file")];
  if (file !== undefined && file !== "") {
    warnings.push(otherFlagsIgnored(file, [...given.keys()]));
    const { given: values, keys, nullKeys } = readConfigFile(file);
    for (const name of securityOptions) {
      const variable = variableOf(name);
      if (given.has(name)) rejectOverridden(`--${name}`, name, given.get(name), values);
      if (env[variable]) rejectOverridden(variable, name, readVariable(name, variable, env[variable]), values);
    }
    warnings.push(...unknownKeyWarnings(file, keys));
    return finishLoading(values, env, warnings, (name) => nullKeys.includes(name));
  }
  readEnvironment(env, given, warnings);
  // On the command line, --listen-client-urls requires --advertise-client-urls. A configuration file may omit it.
  if (given.has("listen-client-urls") && !given.has("advertise-client-urls")) given.set("advertise-client-urls", []);
  return finishLoading(given, env, warnings, (name) => env[variableOf(name)] === "");
}

/**
 * Returns etcd's log line for a configuration file. If flags were given too, it becomes a warning that lists them,
 * because the user expects them to have an effect.
 */
function otherFlagsIgnored(path: string, names: readonly SettingName[]): ConfigWarning {
  const message =
    "loaded server configuration, other configuration command line flags and environment variables will be ignored if provided";
  if (names.length === 0) return { level: "info", message, fields: { path } };
  return { message, fields: { path, "ignored-flags": names } };
}

/** etcd's warnings for deprecated flags. The value of --v2-deprecation is already ignored. */
const deprecated: Partial<Record<OptionName, string>> = {
  "max-snapshots": "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
  "v2-deprecation":
    "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, ignoring user input.",
};

/** Bitnami's image enables authentication if one of these variables is set. */
const bitnamiPasswords = ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"];

/** Ignoring such a variable would serve everyone, although the operator expects a password to be required. */
function rejectBitnamiPassword({ authRootPasswordFile }: Config, env: Environment): void {
  const variable = bitnamiPasswords.find((name) => env[name]);
  if (variable === undefined || authRootPasswordFile !== "") return;
  throw new ConfigError(
    `${variable} is not supported, and would not enable authentication; use --auth-root-password-file, or unset the variable if authentication is already enabled`,
  );
}

function finishLoading(
  values: ReadonlyMap<SettingName, unknown>,
  env: Environment,
  warnings: ConfigWarning[],
  isBlank: (name: OptionName) => boolean,
): LoadResult {
  const given = resolveAliases(values, warnings);
  const host = advertiseDefaultHost(given);
  if (host !== undefined)
    warnings.push({ level: "info", message: "detected default host for advertise", fields: { host } });
  for (const [name, message] of Object.entries(deprecated))
    if (given.has(name as OptionName)) warnings.push({ message, fields: {} });
  given.delete("v2-deprecation");
  const config = makeConfig(given);
  rejectBitnamiPassword(config, env);
  warnings.push(...ignoredSettings(config), ...checkBackupSettings(config, emptySafeguards(given, isBlank)));
  const suites = unsupportedCipherSuites(config.cipherSuites);
  if (suites.length > 0)
    warnings.push({ message: unsupportedCipherSuitesMessage, fields: { "cipher-suites": suites } });
  if (hasFeature(config, "LeaseCheckpoint") && !hasFeature(config, "LeaseCheckpointPersist")) {
    warnings.push({
      message:
        "Detected that checkpointing is enabled without persistence. Consider enabling feature gate LeaseCheckpointPersist",
      fields: {},
    });
  }
  return { kind: "config", config, warnings };
}

interface SpecialFlags {
  version: boolean;
  configFile: string | undefined;
}

function flagKind(name: string): FlagKind {
  if (name === "version" || ignoredFlags.includes(name)) return "boolean";
  if (name === "config-file") return "value";
  if (!isSetting(name)) return undefined;
  return settings.get(name)!.isBoolean ? "boolean" : "value";
}

/** Returns the values of the flags. Throws UsageError. */
function readFlags(
  { flags }: CommandLine,
  warnings: ConfigWarning[],
): { given: Map<SettingName, unknown>; special: SpecialFlags } {
  const given = new Map<SettingName, unknown>();
  const special: SpecialFlags = { version: false, configFile: undefined };
  for (const { name, value } of flags) {
    if (name === "version") special.version = readFlag(name, true, parseBoolean, value);
    else if (name === "config-file") special.configFile = value;
    else if (isSetting(name)) {
      const { isBoolean, parse, merge } = settings.get(name)!;
      const parsed = readFlag(name, isBoolean, parse, value);
      given.set(name, merge !== undefined && given.has(name) ? merge(given.get(name), parsed) : parsed);
    } else warnings.push({ message: "ignoring deprecated flag", fields: { flag: name } });
  }
  return { given, special };
}

/** Parses a flag's value. A boolean flag without a value is true. */
function readFlag<T>(name: string, isBoolean: boolean, parse: (text: string) => T, given = "true"): T {
  try {
    return parse(given);
  } catch (error) {
    if (!(error instanceof OptionValueError)) throw error;
    const what = isBoolean
      ? `invalid boolean value ${JSON.stringify(given)} for`
      : `invalid value ${JSON.stringify(given)} for flag`;
    throw new UsageError(`${what} -${name}: ${error.message}`);
  }
}

/**
 * Adds the values of ETCD_* variables to `given`. A variable whose flag is also set is an error, even if it is empty,
 * because the flag would shadow it.
 */
function readEnvironment(env: Environment, given: Map<SettingName, unknown>, warnings: ConfigWarning[]): void {
  const known = new Set(["config-file", "unsupported-arch", "version", ...ignoredFlags].map(variableOf));
  for (const [name, { secret }] of settings) {
    const variable = variableOf(name);
    const value = env[variable];
    if (value === undefined) continue;
    if (given.has(name)) {
      throw new LoadError(
        "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag))",
        { "environment-variable": variable },
      );
    }
    if (value === "") continue;
    known.add(variable);
    given.set(name, readVariable(name, variable, value));
    warnings.push({
      level: "info",
      message: "recognized and used environment variable",
      fields: { "variable-name": variable, "variable-value": secret === true ? hidden : value },
    });
  }
  for (const [variable, value] of Object.entries(env)) {
    if (variable.startsWith("ETCD_") && !known.has(variable) && !bitnamiPasswords.includes(variable)) {
      warnings.push({
        message: "unrecognized environment variable",
        // It may be a password that is meant for another program.
        fields: { "environment-variable": `${variable}=${value && hidden}` },
      });
    }
  }
}

function readVariable(name: SettingName, variable: string, value: string): unknown {
  try {
    return settings.get(name)!.parse(value);
  } catch (error) {
    if (!(error instanceof OptionValueError)) throw error;
    throw new ConfigError(`invalid value ${JSON.stringify(value)} for ${variable}: ${error.message}`);
  }
}
