/** The `etcd-bench` command of a release: `npm run bench -- --endpoints …` without a checkout. */
import { realpathSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "../../src/platform/base/index.js";
import { exitOnSignalsAsInit } from "../../src/platform/native/index.js";
import { etcdBenchUsage, readOptions } from "./options.js";
import { benchRunningCluster } from "./running/index.js";

/** Returns an executable path for the load generator inside the program (scripts/release/preload.ts). */
const loadGenerator = (): string => realpathSync(join(packageRoot(), "native", "loadgen", "load"));

async function main(args: readonly string[]): Promise<void> {
  const options = readOptions(args);
  if (options === undefined) return console.log(etcdBenchUsage);
  if (options.endpoints.length === 0) throw new Error("--endpoints is required; see --help");
  if (!(await benchRunningCluster(options, loadGenerator))) process.exitCode = 1;
}

exitOnSignalsAsInit();
main(process.argv.slice(2)).catch((error: Error) => {
  console.error(`bench: ${error.message}`);
  // A connection attempt to an unresponsive endpoint would keep the process alive.
  process.exit(1);
});
