/** Writes log lines to stderr in the format of etcd's tools: one JSON object per line. */
import { clockText, nowMs } from "../../platform/base/index.js";
import { printError } from "./output.js";

type Level = "info" | "warn" | "error" | "fatal";

export function log(level: Level, message: string, fields: Readonly<Record<string, unknown>>): void {
  const { logger, ...rest } = fields;
  const named = logger === undefined ? {} : { logger };
  printError(`${JSON.stringify({ level, ts: clockText(nowMs()), ...named, msg: message, ...rest })}\n`);
}
