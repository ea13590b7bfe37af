/**
 * The Logger on pino, with the line shape of etcd's zap: level, ts, logger, caller, msg, then fields.
 * Thread: main; other threads send their lines there. Lines are written at once: one that explains why the process ends
 * must not be lost.
 */
import { openSync } from "node:fs";
import { basename, dirname } from "node:path";
import pino from "pino";
import { journalEntry, journalSocket } from "./journal.js";
import { LogOutput, type LogSink } from "./log-output.js";
import { LogSampler } from "./log-sampler.js";
import { clockText, nowMs } from "./log-text.js";
import type { LogFields, Logger } from "./logger.js";
import { RotatingFile, type Rotation, type WriteWhatFits } from "./rotating-file.js";
import { sourceLocation } from "./source-lines.js";
import { openErrorText } from "./system-reason.js";

/** etcd's names of levels, by how grave a line is. Nothing here logs at panic: asking for it shows what is fatal. */
const severity = { debug: 0, info: 1, warn: 2, error: 3, panic: 4, fatal: 4 } as const;
export type LogLevel = keyof typeof severity;

export function isLogLevel(text: string): text is LogLevel {
  return Object.hasOwn(severity, text);
}

export interface LoggerOptions {
  readonly level: LogLevel;
  readonly format: "json" | "console";
  /** "default", "stderr", "stdout" or paths; or "systemd/journal" alone. */
  readonly outputs: readonly string[];
  readonly write: WriteWhatFits;
  /** Of the one output that is a file. */
  readonly rotation?: Rotation | null;
  /** Sends a datagram to a socket; false: it has no room for it now. An empty one only shows whether somebody listens. */
  readonly send?: (socket: string, datagram: Uint8Array, waitMs: number) => boolean;
}

/** An output that cannot be written to. */
export class LogOutputError extends Error {
  override readonly name = "LogOutputError";
}

/** Also logs at etcd's level fatal; the caller then ends the process. */
export interface RootLogger extends Logger {
  /** The least grave lines that are written; also for loggers named by this one. */
  level: LogLevel;
  fatal(message: string, fields?: LogFields): void;
  /** Before the process ends: gives readers that pause a moment to take what waits. */
  flush(): void;
}

/** How long an output that takes nothing holds up the end of the process. */
const exitFlushTimeoutMs = 1000;

/** Places by the frames that V8 writes: one for each line of the sources that logs. */
const locationCache = new Map<string, string>();

/** "folder/file.ts:12" of the code that has called `method`. */
function callerOf(method: (message: string) => void): string {
  const holder: { stack?: string } = {};
  const limit = Error.stackTraceLimit;
  Error.stackTraceLimit = 1;
  Error.captureStackTrace(holder, method);
  const stack = holder.stack ?? "";
  Error.stackTraceLimit = limit;
  let location = locationCache.get(stack);
  if (location === undefined) locationCache.set(stack, (location = locationOf(stack)));
  return location;
}

function locationOf(stack: string): string {
  const match = /([^\s(]+):(\d+):\d+\)?$/.exec(stack);
  if (match === null) return "undefined";
  const { file, line } = sourceLocation(match[1]!, Number(match[2]));
  const path = file.replace(/\.js$/, ".ts");
  return `${basename(dirname(path))}/${basename(path)}:${line}`;
}

/** JSON cannot hold a bigint, and of an Error shows nothing: IDs print as decimals, errors as their message. */
function printable(fields: LogFields): LogFields {
  const isPlain = Object.values(fields).every((value) => typeof value !== "bigint" && !(value instanceof Error));
  if (isPlain) return fields;
  const plain = (value: unknown): unknown =>
    typeof value === "bigint" ? String(value) : value instanceof Error ? value.message : value;
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, plain(value)]));
}

class PinoLogger implements RootLogger {
  readonly #pino: pino.Logger;
  /** One for all that are named by each other. */
  readonly #threshold: { level: LogLevel };
  readonly #outputs: readonly LogOutput[];
  readonly #sampler: LogSampler;

  constructor(logger: pino.Logger, threshold: { level: LogLevel }, outputs: readonly LogOutput[], sampler: LogSampler) {
    this.#pino = logger;
    this.#threshold = threshold;
    this.#outputs = outputs;
    this.#sampler = sampler;
  }

  get level(): LogLevel {
    return this.#threshold.level;
  }
  set level(level: LogLevel) {
    this.#threshold.level = level;
  }

  debug(message: string, fields?: LogFields): void {
    this.#log("debug", message, fields);
  }
  info(message: string, fields?: LogFields): void {
    this.#log("info", message, fields);
  }
  warn(message: string, fields?: LogFields): void {
    this.#log("warn", message, fields);
  }
  error(message: string, fields?: LogFields): void {
    this.#log("error", message, fields);
  }
  fatal(message: string, fields?: LogFields): void {
    this.#log("fatal", message, fields);
    this.flush();
  }
  flush(): void {
    for (const output of this.#outputs) output.flush(exitFlushTimeoutMs);
  }
  named(name: string): Logger {
    return new PinoLogger(this.#pino.child({ logger: name }), this.#threshold, this.#outputs, this.#sampler);
  }

  #log(level: Exclude<pino.Level, "trace">, message: string, fields: LogFields = {}): void {
    if (severity[level] < severity[this.#threshold.level] || !this.#sampler.shouldLog(level, message)) return;
    this.#pino[level]({ caller: callerOf(this[level]), msg: message, ...printable(fields) });
  }
}

/** zap's console form: time, level, logger, caller, message, fields, between tabs. */
function consoleLine(line: string): string {
  const { level, ts, logger, caller: location, msg, ...fields } = JSON.parse(line) as Record<string, string>;
  // zap puts spaces between fields, not within the braces. No string of JSON holds a line break.
  const spaced = JSON.stringify(fields, null, 1).replace(/,\n */g, ", ").replace(/\n */g, "");
  const rest = spaced === "{}" ? [] : [spaced];
  return `${[ts, level, ...(logger === undefined ? [] : [logger]), location, msg, ...rest].join("\t")}\n`;
}

const journal = "systemd/journal";
/** Among other outputs, it stands for all of them. */
const devNull = "/dev/null";

/** Throws LogOutputError. */
function openOutput(output: string, { write, rotation = null, send }: LoggerOptions): LogSink {
  const toFile =
    (file: number): LogSink =>
    (bytes, waitMs) =>
      write(file, bytes, waitMs);
  if (output === "stdout") return toFile(1);
  if (output === "default" || output === "stderr") return toFile(2);
  if (output === journal) return toJournal(send!);
  try {
    if (rotation === null || output === devNull) return toFile(openSync(output, "a"));
    const file = new RotatingFile(output, rotation, write);
    return (bytes, waitMs) => file.write(bytes, waitMs);
  } catch (error) {
    throw new LogOutputError(`open sink ${JSON.stringify(output)}: ${openErrorText(output, error)}`);
  }
}

function toJournal(send: NonNullable<LoggerOptions["send"]>): LogSink {
  try {
    send(journalSocket, new Uint8Array(0), 0);
  } catch (error) {
    throw new LogOutputError(`can't find journal (dial unixgram ${journalSocket}: ${(error as Error).message})`);
  }
  return (bytes, waitMs) => {
    try {
      return send(journalSocket, bytes, waitMs) ? bytes.length : 0;
    } catch {
      // It starts anew, and will take what waits.
      return 0;
    }
  };
}

/** Makes the process's logger. Throws LogOutputError. */
export function createLogger(options: LoggerOptions): RootLogger {
  const { level, format } = options;
  const names = options.outputs.includes(devNull) ? [devNull] : options.outputs;
  const outputs = names.map((name) => {
    const onDropped = (lines: number): void => logger.warn("dropped log lines: log output is not writable", { lines });
    return new LogOutput(openOutput(name, options), onDropped);
  });
  const isJournal = names.includes(journal);
  const destination = {
    write(line: string): void {
      const text = format === "console" ? consoleLine(line) : line;
      const bytes = isJournal ? journalEntry(text, line) : Buffer.from(text);
      for (const output of outputs) output.add(bytes);
    },
  };
  const pinoOptions = {
    level: "debug",
    base: null,
    timestamp: () => `,"ts":"${clockText(nowMs())}"`,
    formatters: { level: (label: string) => ({ level: label }) },
  };
  const logger = new PinoLogger(pino(pinoOptions, destination), { level }, outputs, new LogSampler());
  return logger;
}
