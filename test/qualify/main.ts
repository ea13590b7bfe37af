/** `npm run qualify`: runs the stages of stages.ts on the checked-out commit (docs/internals/qualification.md). */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ReleaseError, root } from "../../scripts/release/host.js";
import { stopOnSignals } from "../suites/run.js";
import { withLock } from "../support/etcd-cache.js";
import { bundledNodeVersion, nodeBinDir } from "../support/node-cache.js";
import { Qualification } from "./qualification.js";
import { stages } from "./stages.js";
import { isLongRun } from "../../src/platform/base/test-tier.test-support.js";

const usage = `npm run qualify -- [--retry=REASON] [STAGE...]
Runs the stages that these sources have yet to pass.
  --retry REASON  also repeat failed stages, with the same seeds; the summary shows the failure and the reason
  STAGE           run only these of: ${stages.map(({ name }) => name).join(", ")}`;

function parse() {
  try {
    return parseArgs({ options: { help: { type: "boolean" }, retry: { type: "string" } }, allowPositionals: true });
  } catch (error) {
    throw new ReleaseError(`${(error as Error).message}\n${usage}`);
  }
}

async function main(): Promise<void> {
  const { values, positionals } = parse();
  if (values.help === true) return console.log(usage);
  // The table of suites reads it when it is loaded.
  if (!isLongRun()) throw new ReleaseError("LONG=1 is not set; use npm run qualify");
  await nodeBinDir(bundledNodeVersion);
  stopOnSignals();
  const hasPassed = await withLock(join(root, ".build", "qualify.lock"), () =>
    new Qualification(root, stages, console.log).run(positionals, values.retry),
  );
  process.exitCode = hasPassed ? 0 : 1;
}

try {
  await main();
} catch (error) {
  if (!(error instanceof ReleaseError)) throw error;
  console.error(`qualify: ${error.message}`);
  process.exitCode = 1;
}
