/**
 * Runs an unmodified etcdctl 3.7 against a real etcd and against etcd-ts. The basic commands must print the same output
 * in every format and exit with the same status.
 */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { etcdBinaries, ourCommand } from "../support/index.js";
import { mask, sections, type Step } from "./etcdctl-steps.js";
import { runProgram, startPair, type PairMember } from "./pair.js";

const cache = await etcdBinaries();
const ours = ourCommand();
const skip = cache.kind === "skipped" ? cache.reason : false;

let pair: Awaited<ReturnType<typeof startPair>> | null = null;

before(async () => {
  if (cache.kind === "ready") pair = await startPair(cache.binaries.etcd, ours);
});

after(async () => pair?.stop());

const runStep = async (side: PairMember, step: Step): Promise<object> => {
  if (cache.kind === "skipped") throw new Error(cache.reason);
  const args = [`--endpoints=${side.endpoint}`, ...step.args];
  const options = step.stdin === undefined ? {} : { stdin: step.stdin };
  const { stdout, stderr, code } = await runProgram(cache.binaries.etcdctl, args, options);
  return { command: step.args.join(" "), code, stdout: mask(stdout, side), stderr: mask(stderr, side) };
};

for (const [name, steps] of Object.entries(sections)) {
  test(`etcdctl: ${name} (${steps.length} commands)`, { skip }, async (t) => {
    if (pair === null) throw new Error("not started");
    const { etcd, ours: other } = pair;
    let differing = 0;
    for (const step of steps) {
      const [expected, actual] = await Promise.all([runStep(etcd, step), runStep(other, step)]);
      try {
        assert.deepEqual(actual, expected);
      } catch (error) {
        differing++;
        t.diagnostic(error instanceof Error ? error.message : String(error));
      }
    }
    assert.equal(differing, 0, `${differing} of ${steps.length} commands differ`);
  });
}
