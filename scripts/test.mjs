/**
 * Entry point of `npm test`, `npm run test:extended` and `npm run check`. Given paths, it builds and runs only those
 * test files (test-files.mjs). Otherwise it performs the full setup and runs suites (test/suites/run.ts).
 * A setup failure counts as a failed test in the closing line.
 */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { root, setUp, SetupError } from "./setup.mjs";
import { selectsFiles, testFiles } from "./test-files.mjs";

async function testSuites(args) {
  // When a whole tier runs, one of its suites builds the addon, concurrently with the suites that do not need it.
  await setUp({ withAddon: args.some((arg) => arg !== "--extended") });
  const { main } = await import(pathToFileURL(join(root, "dist", "test", "suites", "run.js")).href);
  return main(args);
}

const args = process.argv.slice(2);
try {
  process.exitCode = await (selectsFiles(args) ? testFiles(args) : testSuites(args));
} catch (error) {
  process.stderr.write(`\n${error instanceof SetupError ? error.message : error.stack}\n`);
  process.stdout.write("0 passed, 1 failed, 0 skipped\n");
  process.exit(1);
}
