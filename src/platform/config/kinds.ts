/**
 * The types of option values. Each type defines how it is parsed from a flag, an environment variable or YAML, and how
 * it is printed. The error messages match Go's flag package, because etcd's users and tools see them.
 */
import { clampToSafeInteger, durationText, parseGoDuration, parseGoInteger, type EtcdUrl } from "../base/index.js";
import { parseUrls } from "./go-url.js";
import { OptionValueError } from "./option-value-error.js";

export type Section =
  | "member"
  | "clustering"
  | "security"
  | "auth"
  | "monitoring"
  | "logging"
  | "tracing"
  | "backup"
  | "features"
  | "unsafe";

/** The declaration of an option, common to all types. */
interface OptionSpec<T> {
  readonly section: Section;
  readonly default: T;
  readonly help: string;
  /** Additional help lines, one for each keyword that the value can contain. */
  readonly lines?: readonly string[];
  /** "cluster" if the value must be the same on all members. */
  readonly scope?: "member" | "cluster";
  /** If set, the option is accepted for compatibility with etcd but has no effect. The string gives the reason. */
  readonly noEffect?: string;
  /**
   * Path of the YAML key (its groups, then the key), if it differs from the flag name. Empty if the option cannot be
   * set in the file.
   */
  readonly yaml?: readonly string[];
  /** Whether the value must never be logged. */
  readonly secret?: boolean;
}

/** An option, with the functions that parse and print its value. */
export interface Option<T> extends OptionSpec<T> {
  readonly isBoolean: boolean;
  /** Parses the value of a flag or an environment variable. Throws OptionValueError. */
  readonly parse: (text: string) => T;
  /** Converts a value from the configuration file, where types are strict. Throws OptionValueError. */
  readonly fromYaml: (value: unknown) => T;
  /** Combines the values of a repeated flag or YAML key. Without it the last value wins, as in etcd. */
  readonly merge?: (earlier: T, later: T) => T;
  readonly print: (value: T) => string;
  /** Returns the value for the startup log line, where numbers and booleans are not converted to strings. */
  readonly logged: (value: T) => unknown;
}

function option<T>(
  spec: OptionSpec<T>,
  parse: (text: string) => T,
  print: (value: T) => string,
  parseInFile = parse,
): Option<T> {
  const fromYaml = (value: unknown): T => parseInFile(asType("string", value));
  return { ...spec, isBoolean: false, parse, fromYaml, print, logged: print };
}

interface YamlTypes {
  string: string;
  boolean: boolean;
}

function asType<K extends keyof YamlTypes>(type: K, value: unknown): YamlTypes[K] {
  if (typeof value === type) return value as YamlTypes[K];
  throw typeMismatch(`a ${type}`, value);
}

function typeMismatch(expected: string, value: unknown): OptionValueError {
  const shown = JSON.stringify(value, (_, each: unknown) => (typeof each === "bigint" ? Number(each) : each));
  return new OptionValueError(`cannot use ${shown} as ${expected}`);
}

export function text(spec: OptionSpec<string>): Option<string> {
  return option(spec, (value) => value, String);
}

export function boolean(spec: OptionSpec<boolean>): Option<boolean> {
  const base = option(spec, parseBoolean, String);
  return { ...base, isBoolean: true, fromYaml: (value) => asType("boolean", value), logged: (value) => value };
}

/** Parses a boolean as Go's strconv.ParseBool does. Throws OptionValueError. */
export function parseBoolean(value: string): boolean {
  if (/^(1|t|T|true|TRUE|True)$/.test(value)) return true;
  if (/^(0|f|F|false|FALSE|False)$/.test(value)) return false;
  throw new OptionValueError("parse error");
}

/** The Go type of etcd's flag, which determines the accepted range. */
type GoInteger = "int64" | "uint64" | "uint32";

const goRanges: Readonly<Record<GoInteger, readonly [bigint, bigint]>> = {
  int64: [-(1n << 63n), (1n << 63n) - 1n],
  uint64: [0n, (1n << 64n) - 1n],
  uint32: [0n, (1n << 32n) - 1n],
};

/** An integer option. It is unsigned unless `go` specifies a signed type. */
export function integer(spec: OptionSpec<number> & { go?: GoInteger }): Option<number> {
  const go = spec.go ?? "uint64";
  const [min, max] = goRanges[go];
  const inRange = (value: bigint): number => {
    if (value < min || value > max) throw new OptionValueError("value out of range");
    return clampToSafeInteger(value);
  };
  const parse = (value: string): number => {
    const number = parseGoInteger(value);
    if (number === undefined || (min === 0n && /^[+-]/.test(value))) throw new OptionValueError("parse error");
    return inRange(number);
  };
  const fromYaml = (value: unknown): number => {
    if (typeof value === "bigint") return inRange(value);
    throw typeMismatch("an integer", value);
  };
  return { ...option(spec, parse, String), fromYaml, logged: (value) => value };
}

/** A duration that both the flag and the file give as an integer number of milliseconds. */
export function milliseconds(spec: OptionSpec<number>): Option<number> {
  return { ...integer(spec), logged: durationText };
}

/** Reads a Go duration ("1h15m30.5s") as milliseconds. Throws OptionValueError. */
export function parseDurationMs(value: string): number {
  const ms = parseGoDuration(value);
  if (ms === undefined) throw new OptionValueError("parse error");
  return ms;
}

/** A duration option, in milliseconds. The flag takes a Go duration, and the file an integer number of nanoseconds. */
export function duration(spec: OptionSpec<number>): Option<number> {
  const fromYaml = (value: unknown): number => {
    if (typeof value === "bigint") return Number(value) / 1e6;
    throw new OptionValueError("a duration in the file is a whole number of nanoseconds");
  };
  return { ...option(spec, parseDurationMs, durationText), fromYaml };
}

const periodMsMin = 1000;
const periodHint = "write a number with a unit, such as 90m, 1.5h, 7d or 2w";
const hoursPer: Readonly<Record<string, number>> = { d: 24, w: 7 * 24 };

/**
 * A period of at least a second, in milliseconds: a Go duration, which may also have days and weeks. The file accepts
 * the same strings, and whole nanoseconds as for etcd's durations.
 */
export function period(spec: OptionSpec<number>): Option<number> {
  const parse = (value: string): number => {
    const compact = value.trim().replaceAll(/(?<=\d) +(?=[a-z])|(?<=[a-z]) +(?=\d)/g, "");
    if (/^[\d.]+$/.test(compact)) throw new OptionValueError(`${compact} has no unit; ${periodHint}`);
    const inHours = (_: string, count: string, unit: string): string => `${Number(count) * hoursPer[unit]!}h`;
    const ms = parseGoDuration(compact.replaceAll(/([\d.]+)([dw])/g, inHours));
    if (ms === undefined) throw new OptionValueError(`not a duration; ${periodHint}`);
    if (ms < periodMsMin) throw new OptionValueError(`must be at least 1s; ${periodHint}`);
    return ms;
  };
  const fromYaml = (value: unknown): number => {
    if (typeof value !== "bigint") return parse(typeof value === "number" ? String(value) : asType("string", value));
    if (value >= periodMsMin * 1e6) return Number(value) / 1e6;
    throw new OptionValueError(`${value} has no unit and would mean ${value} nanoseconds; ${periodHint}`);
  };
  return { ...option(spec, parse, durationText), fromYaml };
}

/** An option that must be one of `values`. Anything else is rejected during flag parsing. */
export function choice<const T extends string>(
  spec: OptionSpec<NoInfer<T>> & { values: readonly T[]; invalidMessage?: (value: string) => string },
): Option<T> {
  const parse = (value: string): T => {
    const found = spec.values.find((known) => known === value);
    if (found === undefined) throw new OptionValueError(spec.invalidMessage?.(value) ?? "invalid value");
    return found;
  };
  return option(spec, parse, String, defaultIfEmpty(spec, parse));
}

/** A log level, parsed case-insensitively as zap does. Unknown levels are passed on for the logger setup to reject. */
export function logLevel(spec: OptionSpec<string>): Option<string> {
  const aliases: Readonly<Record<string, string>> = { "": "info", warning: "warn", dpanic: "panic" };
  const parse = (value: string): string => aliases[value.toLowerCase()] ?? value.toLowerCase();
  return option(spec, parse, String);
}

/** A comma-separated list of strings, which are not trimmed. The file takes a YAML list. */
export function list(spec: OptionSpec<readonly string[]>): Option<readonly string[]> {
  const parse = (value: string): readonly string[] => (value === "" ? [] : value.split(","));
  return { ...listOption(spec, parse), fromYaml: stringsFromYaml };
}

/**
 * A list in an etcd-ts extension. Unlike in etcd's lists, spaces around commas and empty items are ignored, and a
 * repeated flag adds to the list. The file can have such a string or a YAML list. An item of a YAML list is split only
 * at a comma followed by a space, so that a key prefix can contain a comma.
 */
export function extensionList(spec: OptionSpec<readonly string[]>): Option<readonly string[]> {
  const nonEmpty = (items: readonly string[]): readonly string[] => items.filter((item) => item !== "");
  const parse = (value: string): readonly string[] => nonEmpty(value.split(",").map((item) => item.trim()));
  const fromYaml = (value: unknown): readonly string[] =>
    typeof value === "string"
      ? parse(value)
      : nonEmpty(stringsFromYaml(value).flatMap((item) => item.split(/\s*,\s+/)));
  return { ...listOption(spec, parse), fromYaml, merge: (earlier, later) => [...earlier, ...later] };
}

/** Like `set`, except that the file takes a YAML list, which is used unchanged. An empty list selects the default. */
export function yamlSet(spec: OptionSpec<readonly string[]>): Option<readonly string[]> {
  const fromYaml = (value: unknown): readonly string[] => {
    const items = stringsFromYaml(value);
    return items.length === 0 ? spec.default : items;
  };
  return { ...set(spec), fromYaml };
}

/** A comma-separated list of strings, sorted and deduplicated. The file takes the same string. */
export function set(spec: OptionSpec<readonly string[]>): Option<readonly string[]> {
  return listOption(spec, (value) => [...new Set(value.split(","))].toSorted());
}

/** The origins for --cors: "*", or comma-separated URLs. */
export function origins(spec: OptionSpec<readonly string[]>): Option<readonly string[]> {
  return listOption(spec, (value) => (value === "*" ? [value] : parseUrls(value).map((url) => url.text)));
}

/** Comma-separated listen or advertise URLs. An empty string selects the default. */
export function urls(spec: OptionSpec<readonly EtcdUrl[]>): Option<readonly EtcdUrl[]> {
  const parse = (value: string): readonly EtcdUrl[] => (value === "" ? spec.default : parseUrls(value));
  const base = option(spec, parse, (value) => value.map((url) => url.text).join(","));
  return { ...base, logged: (value) => value.map((url) => url.text) };
}

function listOption(
  spec: OptionSpec<readonly string[]>,
  parse: (value: string) => readonly string[],
): Option<readonly string[]> {
  const base = option(spec, parse, (value) => value.join(","), defaultIfEmpty(spec, parse));
  return { ...base, logged: (value) => value };
}

function stringsFromYaml(value: unknown): readonly string[] {
  if (Array.isArray(value) && value.every((item) => typeof item === "string")) return value;
  throw typeMismatch("a list of strings", value);
}

/** Wraps `parse` so that an empty string selects the default, as it does in the configuration file. */
function defaultIfEmpty<T>(spec: OptionSpec<T>, parse: (text: string) => T): (text: string) => T {
  return (value) => (value === "" ? spec.default : parse(value));
}
