/** Runs the `console` blocks of a page in docs/. */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { blocksOf } from "../cluster/operator.js";
import { programEnv, runProgram } from "../pair.js";
import { programPath, type ToolHarness } from "./harness.js";
import { assertSameShape, type Section } from "./shown-output.js";

interface TranscriptOptions {
  /** Adapts a command to the test's cluster. */
  readonly adapt?: (command: string) => string;
  /** Removes from output what differs between runs. With "shape", `assertSameShape` compares the output. */
  readonly normalize?: ((output: string) => string) | "shape";
}

type Place = Pick<ToolHarness, "endpoint" | "directory">;

/** Runs a script in the harness's directory. Returns both of its streams without log output, as the pages do. */
export async function runScript(harness: Place, script: string): Promise<{ output: string; code: number }> {
  const PATH = `${dirname(programPath("etcdctl"))}:${process.env["PATH"]}`;
  const env = { ...programEnv, PATH, ETCDCTL_ENDPOINTS: harness.endpoint, ETCDCTL_COMMAND_TIMEOUT: "5m" };
  const args = ["--norc", "-c", `cd ${harness.directory}; exec 2>&1; ${script}`];
  const { stdout, code } = await runProgram("bash", args, { env });
  return { output: stdout.replaceAll(/^\{"level".*\n/gm, ""), code };
}

/** Runs the commands of a section. They must print what the page shows, and succeed unless that is an error. */
export async function checkTranscripts(
  harness: Place,
  [page, heading]: Section,
  { adapt = String, normalize = String }: TranscriptOptions = {},
): Promise<void> {
  const steps = (await blocksOf(page, "console", heading)).flatMap((block) => block.split(/^\$ /m).slice(1));
  assert.notEqual(steps.length, 0, heading);
  for (const step of steps) {
    const [command = "", ...lines] = step.split("\n");
    const shown = lines.join("\n");
    const { output, code } = await runScript(harness, adapt(command));
    if (normalize === "shape") assertSameShape(output, shown);
    else assert.equal(normalize(output), normalize(shown), command);
    assert.equal(code, shown.startsWith("Error: ") ? 1 : 0, command);
  }
}
