/** Checks of the backup and audit options. Their mistakes would otherwise show only when the data is needed. */
import { join, resolve, sep } from "node:path";
import { ConfigError, type Config, type OptionValues } from "./config.js";
import type { ConfigWarning } from "./ignored-settings.js";
import { options, type OptionName } from "./options.js";

/** Options for which an empty value disables a safeguard. It usually comes from a shell variable that is not set. */
const safeguards = ["backup-to", "backup-encryption-key-file", "audit-log"] as const satisfies OptionName[];

/** Returns the safeguards that are explicitly empty. `isBlank` covers empty variables and keys, which `given` omits. */
export function emptySafeguards(given: OptionValues, isBlank: (name: OptionName) => boolean): OptionName[] {
  return safeguards.filter((name) => given.get(name) === "" || isBlank(name));
}

/** Returns the lines to log at startup. `emptyOptions` were explicitly set to "". Throws ConfigError. */
export function checkBackupSettings(config: Config, emptyOptions: readonly OptionName[]): ConfigWarning[] {
  if (config.backupTo !== "" && emptyOptions.includes("backup-encryption-key-file"))
    throw new ConfigError("--backup-encryption-key-file is empty; name a key file, or omit it for unencrypted backups");
  const warnings: ConfigWarning[] = [];
  if (emptyOptions.includes("backup-to"))
    warnings.push({ message: "--backup-to is empty; backups are disabled", fields: {} });
  if (emptyOptions.includes("audit-log"))
    warnings.push({ message: "--audit-log is empty; auditing is disabled", fields: {} });
  return config.backupTo === "" || config.backupTo.includes("://")
    ? warnings
    : [...warnings, ...checkDirectory(config)];
}

function checkDirectory({ backupTo, dataDir, walDir }: Config): ConfigWarning[] {
  const flag = `--backup-to ${JSON.stringify(backupTo)}`;
  if (/^(s3:|s3\/\/|[a-z][a-z0-9+.-]*:\/)/i.test(backupTo))
    throw new ConfigError(`${flag} looks like a mistyped URL; use s3://bucket/prefix, or an absolute path`);
  for (const directory of [join(dataDir, "member"), ...(walDir === "" ? [] : [walDir])])
    if (isInside(backupTo, directory))
      throw new ConfigError(`${flag} is inside ${directory}, which is replaced or deleted with the member's data`);
  if (!isInside(backupTo, dataDir)) return [];
  const message = "the backup location is inside the data directory, and will be lost with it";
  return [{ message, fields: { "backup-to": backupTo, "data-dir": dataDir } }];
}

/** Compares the paths as written. Resolving links would block the start if the location is a hung mount. */
const isInside = (path: string, directory: string): boolean =>
  join(resolve(path), sep).startsWith(join(resolve(directory), sep));

/** Returns warnings for keys of the configuration file that resemble ours. Like etcd, we ignore all other unknown keys. */
export function unknownKeyWarnings(path: string, keys: readonly string[]): ConfigWarning[] {
  return keys
    .filter((key) => /^(backup|audit)[-_]/i.test(key) && !Object.hasOwn(options, key.toLowerCase()))
    .map((key) => ({ message: "ignoring an unknown key in the configuration file", fields: { path, key } }));
}
