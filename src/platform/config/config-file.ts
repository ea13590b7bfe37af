/**
 * Reads the configuration file as etcd does. The format is YAML 1.1, which includes JSON. Keys are flag names, matched
 * case-insensitively, and some are nested in groups. Types are strict, and unknown keys are ignored, unless they
 * are security settings.
 */
import { readFileSync } from "node:fs";
import { inspect } from "node:util";
import { openErrorText } from "../base/index.js";
import { ConfigError } from "./config.js";
import { rejectIgnoredKeys } from "./dropped-settings.js";
import { readYaml, YamlError, type YamlDocument } from "./go-yaml.js";
import { OptionValueError } from "./option-value-error.js";
import { settings, type SettingName } from "./renamed-options.js";

interface ConfigFile {
  readonly given: Map<SettingName, unknown>;
  /** The top-level keys, and those of them that have no value. */
  readonly keys: readonly string[];
  readonly nullKeys: readonly string[];
}

/** Reads the file's option values. Throws ConfigError. */
export function readConfigFile(path: string): ConfigFile {
  const { root, entries } = readDocument(path);
  const given = new Map<SettingName, unknown>();
  for (const [name, { yaml = [name], fromYaml, merge }] of settings) {
    if (yaml.length === 0) continue;
    try {
      const value = yaml.reduce(property, root);
      const repeated =
        merge === undefined
          ? []
          : entries.flatMap(([key, each]) => (key.toLowerCase() === name && each !== null ? [each] : []));
      if (merge !== undefined && repeated.length > 0) given.set(name, repeated.map(fromYaml).reduce(merge));
      else if (value !== null) given.set(name, fromYaml(value));
    } catch (error) {
      if (!(error instanceof OptionValueError)) throw error;
      throw new ConfigError(`${name} in ${path}: ${error.message}`);
    }
  }
  // Only `root` has the keys that a YAML merge key adds.
  rejectIgnoredKeys(path, [...entries, ...Object.entries(root ?? {})], given);
  const keys = Object.keys(root ?? {});
  return { given, keys, nullKeys: keys.map((key) => key.toLowerCase()).filter((key) => property(root, key) === null) };
}

function readDocument(path: string): YamlDocument {
  try {
    return readYaml(readFileSync(path));
  } catch (error) {
    if (error instanceof YamlError) throw new ConfigError(`error converting YAML to JSON: yaml: ${error.message}`);
    throw new ConfigError(openErrorText(path, error));
  }
}

/**
 * Looks up `key` case-insensitively and returns its value, or null if it is absent. If several keys differ only in
 * case, the last one in byte order wins, as in etcd.
 */
function property(mapping: unknown, key: string): unknown {
  if (mapping === null) return null;
  if (typeof mapping !== "object" || Array.isArray(mapping))
    throw new OptionValueError(`expected a mapping of keys to values, got ${inspect(mapping)}`);
  const found = Object.entries(mapping).filter(([name]) => name.toLowerCase() === key);
  return found.toSorted(([a], [b]) => (a < b ? -1 : 1)).at(-1)?.[1] ?? null;
}
