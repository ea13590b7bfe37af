/**
 * `npm test`, `npm run test:extended` and `npm run check`: any missing set-up, then the suites of test/suites/.
 * A failed set-up is a failed run, with the same closing line.
 */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { root, setUp, SetupError } from "./setup.mjs";

const args = process.argv.slice(2);
try {
  // In a whole tier a suite builds the addon, concurrently with the suites that do not need it.
  await setUp({ withAddon: args.some((arg) => arg !== "--extended") });
} catch (error) {
  process.stderr.write(`\n${error instanceof SetupError ? error.message : error.stack}\n`);
  process.stdout.write("0 passed, 1 failed, 0 skipped\n");
  process.exit(1);
}
const { main } = await import(pathToFileURL(join(root, "dist", "test", "suites", "run.js")).href);
process.exitCode = await main(args);
