/** The apply thread's logger. Lines at or above the log level are posted to the main thread, which writes them. */
import type { LogFields, Logger } from "../../platform/base/index.js";
import type { FromApply } from "./control.js";

const levels = ["debug", "info", "warn", "error"] as const;
type Level = (typeof levels)[number];

export class PortLogger implements Logger {
  readonly #post: (message: FromApply) => void;
  /** Shared with all loggers derived through `named`, so that a level change applies to all of them. */
  readonly #threshold: { levelMin: number };
  readonly #name: string;

  constructor(
    post: (message: FromApply) => void,
    level: string,
    name: string,
    threshold = { levelMin: levelMinOf(level) },
  ) {
    this.#post = post;
    this.#threshold = threshold;
    this.#name = name;
  }

  set level(level: string) {
    this.#threshold.levelMin = levelMinOf(level);
  }

  debug(message: string, fields: LogFields = {}): void {
    this.#log(0, message, fields);
  }
  info(message: string, fields: LogFields = {}): void {
    this.#log(1, message, fields);
  }
  warn(message: string, fields: LogFields = {}): void {
    this.#log(2, message, fields);
  }
  error(message: string, fields: LogFields = {}): void {
    this.#log(3, message, fields);
  }

  named(name: string): Logger {
    return new PortLogger(this.#post, "", `${this.#name}.${name}`, this.#threshold);
  }

  #log(level: number, message: string, fields: LogFields): void {
    if (level < this.#threshold.levelMin) return;
    this.#post({ type: "log", level: levels[level]!, logger: this.#name, message, fields });
  }
}

/**
 * Maps a level name to its index. The panic and fatal levels still let errors through, because this thread logs nothing
 * higher.
 */
function levelMinOf(level: string): number {
  return level === "panic" || level === "fatal" ? 3 : Math.max(0, levels.indexOf(level as Level));
}
