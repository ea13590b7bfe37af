/** The `etcd-bench` command of a release: `npm run bench -- --endpoints …` without a checkout. */
import { realpathSync } from "node:fs";
import { join } from "node:path";
import { packageRoot } from "../../src/platform/base/index.js";
import { readOptions } from "./options.js";
import { connectionUsage } from "./running/flags.js";
import { benchRunningCluster } from "./running/index.js";

const usage = `etcd-bench --endpoints A,B,C [options]

Loads a running etcd-ts or etcd cluster, and reports what it sustains and what limits it.

  --endpoints A,B   the host:port of its members
  --yes             load the cluster even if it holds other data
${connectionUsage}
  --quick           a short run, as a smoke test; its results are not meaningful
  --only A,B        run only these scenarios
  --seconds S       measurement time per scenario (default 4)
  --warmup S        warm-up time per scenario (default 1)
  --keys N          number of distinct keys to put (default 500000)
  --value N         value size in bytes (default 256)
  --seed N          random seed for the order of keys (default 1)`;

/** Returns an executable path for the load generator inside the program (scripts/release/preload.ts). */
const loadGenerator = (): string => realpathSync(join(packageRoot(), "native", "loadgen", "load"));

async function main(args: readonly string[]): Promise<void> {
  const options = readOptions(args);
  if (options === undefined) return console.log(usage);
  if (options.endpoints.length === 0) throw new Error("--endpoints is required; see --help");
  if (!(await benchRunningCluster(options, loadGenerator))) process.exitCode = 1;
}

main(process.argv.slice(2)).catch((error: Error) => {
  console.error(`bench: ${error.message}`);
  // A connection attempt to an unresponsive endpoint would keep the process alive.
  process.exit(1);
});
