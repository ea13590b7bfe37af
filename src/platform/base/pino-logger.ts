/**
 * Implements Logger on pino, with the line format of etcd's zap logger: level, ts, logger, caller, msg, then the
 * fields.
 *
 * Lines are written synchronously, so that the line that explains an exit is not lost.
 *
 * Thread: main. Other threads send their log lines to the main thread.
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

/** Severity of each of etcd's log levels. Nothing logs at panic level, so selecting it shows only fatal lines. */
const severity = { debug: 0, info: 1, warn: 2, error: 3, panic: 4, fatal: 4 } as const;
export type LogLevel = keyof typeof severity;

export function isLogLevel(text: string): text is LogLevel {
  return Object.hasOwn(severity, text);
}

export interface LoggerOptions {
  readonly level: LogLevel;
  readonly format: "json" | "console";
  /** Any of "default", "stderr", "stdout" and file paths; or only "systemd/journal". */
  readonly outputs: readonly string[];
  readonly write: WriteWhatFits;
  /** Rotation settings for the single output that is a file. */
  readonly rotation?: Rotation | null;
  /**
   * Sends a datagram to a Unix socket. Returns false if the socket's queue is full. An empty datagram only checks that
   * the socket has a listener.
   */
  readonly send?: (socket: string, datagram: Uint8Array, waitMs: number) => boolean;
}

/** A log output could not be opened. */
export class LogOutputError extends Error {
  override readonly name = "LogOutputError";
}

/** The process's top-level logger. It adds etcd's fatal level, after which the caller must exit the process. */
export interface RootLogger extends Logger {
  /** Minimum level that is written. It also applies to the loggers returned by `named`. */
  level: LogLevel;
  fatal(message: string, fields?: LogFields): void;
  /** Writes queued lines, waiting briefly for stalled readers. Call it before the process exits. */
  flush(): void;
}

/** Maximum time that a stalled output can delay the exit of the process. */
const exitFlushTimeoutMs = 1000;

/** Caches source locations by V8 stack frame. It has at most one entry per logging call site. */
const locationCache = new Map<string, string>();

/** Returns the source location of the caller of `method`, as "directory/file.ts:12". */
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

/** Converts values that JSON cannot represent: a bigint becomes a decimal string, and an Error becomes its message. */
function printable(fields: LogFields): LogFields {
  const isPlain = Object.values(fields).every((value) => typeof value !== "bigint" && !(value instanceof Error));
  if (isPlain) return fields;
  const plain = (value: unknown): unknown =>
    typeof value === "bigint" ? String(value) : value instanceof Error ? value.message : value;
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, plain(value)]));
}

class PinoLogger implements RootLogger {
  readonly #pino: pino.Logger;
  /** The current level, shared by the root logger and all loggers derived from it. */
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

/** Converts a JSON line to zap's console format: time, level, logger, caller, message and fields, separated by tabs. */
function consoleLine(line: string): string {
  const { level, ts, logger, caller: location, msg, ...fields } = JSON.parse(line) as Record<string, string>;
  // zap puts spaces between fields but not next to the braces. Replacing newlines is safe, because JSON strings cannot
  // contain raw ones.
  const spaced = JSON.stringify(fields, null, 1).replace(/,\n */g, ", ").replace(/\n */g, "");
  const rest = spaced === "{}" ? [] : [spaced];
  return `${[ts, level, ...(logger === undefined ? [] : [logger]), location, msg, ...rest].join("\t")}\n`;
}

const journal = "systemd/journal";
/** If this is one of the outputs, all log output is discarded. */
const devNull = "/dev/null";

/** Opens a log output by its name in --log-outputs. Throws LogOutputError. */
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
      // The journal is probably restarting. The line stays queued and is retried.
      return 0;
    }
  };
}

/** Creates the process's logger. Throws LogOutputError. */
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
