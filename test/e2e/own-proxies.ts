/** Builds our proxy commands for use inside the test process. */
import { silentLogger } from "../../src/platform/base/index.js";
import type { Command } from "../../src/tools/cli/index.js";
import { proxies } from "../../src/tools/proxy/index.js";

export const ownProxies = (commandLine: readonly string[]): Command => {
  const logger = { ...silentLogger, level: "info" as const, fatal: () => {}, flush: () => {} };
  return proxies({ commandLine, openLogger: () => logger, ready: () => {}, stopped: Promise.resolve() });
};
