/**
 * The logger interface that is passed to every module. The real implementation (pino, with etcd's field names) is
 * created in `bin/`. Tests pass `silentLogger` or a recording logger.
 */

/** Fields of one log line, named as in etcd. The caller is responsible for formatting bigint IDs. */
export type LogFields = Readonly<Record<string, unknown>>;

/** A structured logger. Messages are constant strings, and variable data goes into fields. */
export interface Logger {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
  /** Returns a logger whose lines have `name` in etcd's `logger` field. */
  named(name: string): Logger;
}

const noop = (): void => {};

/** Drops every line. */
export const silentLogger: Logger = {
  debug: noop,
  info: noop,
  warn: noop,
  error: noop,
  named: () => silentLogger,
};
