/** Entry point of `npm run bench`. The options select what is measured; see options.ts. */
import { compare } from "./compare.js";
import { benchLargeStore } from "./large-store/index.js";
import { readOptions, usage } from "./options.js";
import { writePage } from "./page/index.js";
import { buildPrograms } from "./programs.js";
import { benchRunningCluster } from "./running/index.js";
import { tune } from "./tune.js";

/** Returns whether the benchmark ran successfully. */
async function main(args: readonly string[]): Promise<boolean> {
  if (args.includes("--large-store")) return await benchLargeStore(args);
  const options = readOptions(args);
  if (options === undefined) console.log(usage);
  else if (options.endpoints.length > 0) return await benchRunningCluster(options, () => buildPrograms(["load"])[0]!);
  else if (options.page) return await writePage(options);
  else if (options.tune) await tune(options);
  else await compare(options);
  return true;
}

try {
  if (!(await main(process.argv.slice(2)))) process.exitCode = 1;
} catch (error) {
  console.error(`bench: ${(error as Error).message}`);
  // A connection attempt to an unresponsive endpoint would keep the process alive.
  process.exit(1);
}
