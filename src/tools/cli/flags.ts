/** Flag parsing and usage text, compatible with Go's pflag package. */
import { clampToSafeInteger, parseGoDuration, parseGoInteger, timerMsMax } from "../../platform/base/index.js";
import { quoted } from "./text.js";

/** An invalid flag or argument. It is printed together with the command's usage. */
export class FlagError extends Error {
  override readonly name = "FlagError";
}

export class UnknownFlagError extends FlagError {
  readonly flagName: string;

  constructor(flagName: string) {
    super(`unknown flag: --${flagName}`);
    this.flagName = flagName;
  }
}

export interface Flag<T> {
  /** Type name shown after the flag's name in the help, such as "string" or "int". Empty for a boolean. */
  readonly type: string;
  readonly usage: string;
  readonly default: T;
  /** Single-letter shorthand, or "" if there is none. */
  readonly short: string;
  /**
   * Parses one occurrence of the flag. Throws a FlagError that gives only the cause; `FlagSet` adds the flag's name.
   */
  parse(text: string, previous: T, isFirst: boolean): T;
  /** Default value as shown in the help, or "" for a zero value, which is not shown. */
  readonly defaultText: string;
  /** Values offered by shell completion. */
  readonly choices: readonly string[];
}

export type Flags = Readonly<Record<string, Flag<unknown>>>;
export type Values<F extends Flags> = { readonly [K in keyof F]: F[K] extends Flag<infer T> ? T : never };

interface FlagOptions {
  readonly short?: string;
  readonly choices?: readonly string[];
}

function flag<T>(
  type: string,
  value: T,
  defaultText: string,
  usage: string,
  parse: Flag<T>["parse"],
  options: FlagOptions,
): Flag<T> {
  return {
    type,
    usage,
    default: value,
    defaultText,
    parse,
    short: options.short ?? "",
    choices: options.choices ?? [],
  };
}

export function boolFlag(usage: string, value = false, options: FlagOptions = {}): Flag<boolean> {
  const parse = (text: string): boolean => {
    if (/^(1|t|T|true|TRUE|True)$/.test(text)) return true;
    if (/^(0|f|F|false|FALSE|False)$/.test(text)) return false;
    throw new FlagError(`strconv.ParseBool: parsing ${quoted(text)}: invalid syntax`);
  };
  return flag("", value, value ? "true" : "", usage, parse, options);
}

export function stringFlag(usage: string, value = "", options: FlagOptions = {}): Flag<string> {
  return flag("string", value, value === "" ? "" : quoted(value), usage, (input) => input, options);
}

const int64Min = -(2n ** 63n);
const int64Max = 2n ** 63n - 1n;

/** Parses an integer as Go's strconv does. Throws FlagError with strconv's message. */
export function parseInteger(input: string, radix: 0 | 10 | 16, isUnsigned = false): bigint {
  const name = isUnsigned ? "ParseUint" : "ParseInt";
  const parsed = radix === 0 ? parseGoInteger(input) : parsePlainInteger(input, radix);
  if (parsed === undefined || (isUnsigned && /^[+-]/.test(input)))
    throw new FlagError(`strconv.${name}: parsing ${quoted(input)}: invalid syntax`);
  const [min, max] = isUnsigned ? [0n, 2n ** 64n - 1n] : [int64Min, int64Max];
  if (parsed < min || parsed > max)
    throw new FlagError(`strconv.${name}: parsing ${quoted(input)}: value out of range`);
  return parsed;
}

function parsePlainInteger(input: string, radix: 10 | 16): bigint | undefined {
  const match = (radix === 10 ? /^([+-]?)([0-9]+)$/ : /^([+-]?)([0-9a-fA-F]+)$/).exec(input);
  if (match === null) return undefined;
  const magnitude = BigInt(radix === 10 ? match[2]! : `0x${match[2]!}`);
  return match[1] === "-" ? -magnitude : magnitude;
}

export function intFlag(usage: string, value = 0, options: FlagOptions = {}): Flag<number> {
  const parse = (input: string): number => clampToSafeInteger(parseInteger(input, 0));
  return flag("int", value, value === 0 ? "" : String(value), usage, parse, options);
}

export function uintFlag(usage: string, value = 0, options: FlagOptions & { readonly bits?: 32 } = {}): Flag<number> {
  const parse = (input: string): number => {
    const number = clampToSafeInteger(parseInteger(input, 0, true));
    if (options.bits === undefined || number < 2 ** options.bits) return number;
    throw new FlagError(`strconv.ParseUint: parsing ${quoted(input)}: value out of range`);
  };
  return flag(`uint${options.bits ?? ""}`, value, value === 0 ? "" : String(value), usage, parse, options);
}

/** Like `uintFlag`, but leading zeros are padding. Reading them as octal would silently select an earlier revision. */
export function revisionFlag(usage: string): Flag<number> {
  const parse = (input: string): number => clampToSafeInteger(parseInteger(input.replace(/^0+(?=\d)/, ""), 0, true));
  return { ...uintFlag(usage), parse };
}

/** A number of bytes, with an optional decimal (50MB, 1.5G) or binary (64MiB, 2Gi) unit. */
export function sizeFlag(usage: string): Flag<number> {
  const parse = (input: string): number => {
    const match = /^(\d+(?:\.\d+)?) ?(?:([kmgt])(i?)b?|b)$/i.exec(input);
    if (match === null) {
      if (parseGoInteger(input) !== undefined) return clampToSafeInteger(parseInteger(input, 0, true));
      throw new FlagError("expected a size such as 5000, 50MB or 2GiB");
    }
    const [, amount, prefix = "b", binary] = match;
    const bytes = Number(amount) * (binary ? 1024 : 1000) ** "bkmgt".indexOf(prefix.toLowerCase());
    // Rounding down to 0 would mean "no limit".
    if (bytes > 0 && bytes < 1) throw new FlagError("the size is less than one byte");
    return Math.min(Math.round(bytes), Number.MAX_SAFE_INTEGER);
  };
  return flag("size", 0, "", usage, parse, {});
}

/** A Go duration, converted to milliseconds. `defaultText` is the default value as Go prints it. */
export function durationFlag(
  usage: string,
  value: number,
  defaultText: string,
  options: FlagOptions = {},
): Flag<number> {
  const parse = (input: string): number => {
    const ms = parseGoDuration(input);
    if (ms !== undefined) return Math.min(ms, timerMsMax);
    const missing = /^[+-]?(\d+\.?\d*|\.\d+)$/.test(input);
    throw new FlagError(`time: ${missing ? "missing unit in" : "invalid"} duration ${quoted(input)}`);
  };
  return flag("duration", value, defaultText, usage, parse, options);
}

/** A comma-separated list. Repeating the flag appends to the list. */
export function stringListFlag(
  usage: string,
  value: readonly string[],
  options: FlagOptions = {},
): Flag<readonly string[]> {
  const parse = (input: string, previous: readonly string[], isFirst: boolean): readonly string[] => {
    const items = input === "" ? [] : input.split(",").map((item) => item.replace(/^"(.*)"$/s, "$1"));
    return isFirst ? items : [...previous, ...items];
  };
  return flag("strings", value, value.length === 0 ? "" : `[${value.join(",")}]`, usage, parse, options);
}

interface Entry {
  readonly name: string;
  readonly flag: Flag<unknown>;
  readonly isHidden: boolean;
  value: unknown;
  isChanged: boolean;
}

/** The flags that a command accepts, with their current values. */
export class FlagSet {
  readonly #entries = new Map<string, Entry>();
  readonly #byShort = new Map<string, Entry>();

  add(flags: Flags, isHidden = false): void {
    for (const [name, definition] of Object.entries(flags)) {
      if (this.#entries.has(name)) continue;
      const entry = { name, flag: definition, isHidden, value: definition.default, isChanged: false };
      this.#entries.set(name, entry);
      if (definition.short !== "") this.#byShort.set(definition.short, entry);
    }
  }

  /** Returns the flags sorted by name, which is the order in which pflag visits them. */
  entries(): Entry[] {
    return [...this.#entries.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  values<F extends Flags>(flags: F): Values<F> {
    return Object.fromEntries(Object.keys(flags).map((name) => [name, this.#entries.get(name)!.value])) as Values<F>;
  }

  isChanged(name: string): boolean {
    return this.#entries.get(name)?.isChanged ?? false;
  }

  /** Throws FlagError. */
  set(name: string, input: string): void {
    this.#set(this.#entries.get(name)!, input);
  }

  /** Returns whether the argument after `arg` is its value. An unknown flag is assumed to have one. */
  consumesNextArg(arg: string): boolean {
    if (!/^(?:--[^=]*|-[^=])$/.test(arg)) return false;
    return !isBoolFlag(arg.startsWith("--") ? this.#entries.get(arg.slice(2)) : this.#byShort.get(arg.slice(1)));
  }

  /** Sets the flags in `args` from left to right, and returns the positional arguments. Throws FlagError. */
  parse(args: readonly string[]): string[] {
    const positional: string[] = [];
    const unread = args.values();
    for (const arg of unread) {
      if (arg === "--") positional.push(...unread);
      else if (arg === "-" || !arg.startsWith("-")) positional.push(arg);
      else
        for (const { entry, attached, label } of this.#flagsIn(arg)) {
          const value = attached ?? (isBoolFlag(entry) ? "true" : unread.next().value);
          if (value === undefined) throw new FlagError(`flag needs an argument: ${label}`);
          this.#set(entry, value);
        }
    }
    return positional;
  }

  /** Yields the flags that one argument names, each with the value attached to it and its label in error messages. */
  *#flagsIn(arg: string): Generator<{ entry: Entry; attached: string | undefined; label: string }> {
    if (arg.startsWith("--")) {
      const [, name, attached] = /^--([^-=][^=]*)(?:=(.*))?$/s.exec(arg) ?? [];
      if (name === undefined) throw new FlagError(`bad flag syntax: ${arg}`);
      const entry = this.#entries.get(name);
      if (entry === undefined) throw new UnknownFlagError(name);
      yield { entry, attached, label: arg };
      return;
    }
    for (const { 0: letter, index } of arg.matchAll(/(?!^)./gsu)) {
      const label = `'${letter}' in -${arg.slice(index)}`;
      const entry = this.#byShort.get(letter);
      if (entry === undefined) throw new FlagError(`unknown shorthand flag: ${label}`);
      // Further letters may follow a boolean flag, so its value needs the equals sign.
      const attached = (isBoolFlag(entry) ? /^=(.+)/s : /^=?(.+)/s).exec(arg.slice(index + 1))?.[1];
      yield { entry, attached, label };
      if (attached !== undefined) return;
    }
  }

  #set(entry: Entry, input: string): void {
    try {
      entry.value = entry.flag.parse(input, entry.value, !entry.isChanged);
    } catch (error) {
      if (!(error instanceof FlagError)) throw error;
      const short = entry.flag.short === "" ? "" : `-${entry.flag.short}, `;
      throw new FlagError(`invalid argument ${quoted(input)} for "${short}--${entry.name}" flag: ${error.message}`);
    }
    entry.isChanged = true;
  }
}

function isBoolFlag(entry: Entry | undefined): boolean {
  return typeof entry?.flag.default === "boolean";
}

/** Formats the flags for a help page, one per line. */
export function flagUsages(entries: readonly Entry[]): string {
  const rows = entries.map(({ name, flag: { type, usage, short, defaultText } }) => {
    const head = `${short === "" ? "      " : `  -${short}, `}--${name}${type === "" ? "" : ` ${type}`}`;
    return { head, usage: usage + (defaultText === "" ? "" : ` (default ${defaultText})`) };
  });
  const width = Math.max(...rows.map(({ head }) => head.length));
  return rows.map(({ head, usage }) => `${head.padEnd(width)}   ${usage}\n`).join("");
}
