/** Runs the `console` blocks of a page in docs/. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { blocksOf } from "../cluster/operator.js";
import { programEnv, runProgram } from "../pair.js";
import { programPath, type ToolHarness } from "./harness.js";

interface TranscriptOptions {
  /** Adapts a command to the test's cluster. */
  readonly adapt?: (command: string) => string;
  /** Removes from output what differs between runs. */
  readonly normalize?: (output: string) => string;
}

/** Runs the commands of a section in the harness's directory. They must succeed, and print what the page shows. */
export async function checkTranscripts(
  harness: Pick<ToolHarness, "endpoint" | "directory">,
  [page, heading]: readonly [page: string, heading: string],
  { adapt = String, normalize = String }: TranscriptOptions = {},
): Promise<void> {
  const steps = (await blocksOf(page, "console", heading)).flatMap((block) => block.split(/^\$ /m).slice(1));
  assert.notEqual(steps.length, 0, heading);
  const PATH = `${dirname(programPath("etcdctl"))}:${process.env["PATH"]}`;
  const env = { ...programEnv, PATH, ETCDCTL_ENDPOINTS: harness.endpoint, ETCDCTL_COMMAND_TIMEOUT: "5m" };
  for (const step of steps) {
    const [command = "", ...output] = step.split("\n");
    const script = `cd ${harness.directory}; ${adapt(command)} 2>&1`;
    const { stdout, code } = await runProgram("bash", ["--norc", "-c", script], { env });
    // The pages leave out log output.
    assert.equal(normalize(stdout.replaceAll(/^\{"level".*\n/gm, "")), normalize(output.join("\n")), command);
    assert.equal(code, 0, command);
  }
}
