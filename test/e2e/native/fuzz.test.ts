/**
 * Fuzzes our native parsers with libFuzzer, under AddressSanitizer (native/core/src/fuzzing.rs). Needs LONG=1. Each
 * target runs for FUZZ_SECONDS seconds (default 60). SEED selects the mutations.
 */
import assert from "node:assert/strict";
import { mkdirSync, readdirSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { chooseSeed, patience, Prng, temporaryDirOf } from "../../support/index.js";
import { attempt, buildDirectory, buildRust, skip } from "./build.js";
import { targets, writeCorpus } from "./corpus.js";

const seed = chooseSeed();
const seconds = Number(process.env["FUZZ_SECONDS"] ?? 60);
assert.ok(Number.isInteger(seconds) && seconds > 0, "FUZZ_SECONDS must be a positive integer");

const coverageFlags = [
  "-Cpasses=sancov-module",
  ...["level=3", "inline-8bit-counters", "pc-table", "trace-compares"].map(
    (name) => `-Cllvm-args=-sanitizer-coverage-${name}`,
  ),
];

describe(`coverage-guided fuzzing (seed ${seed})`, { skip, concurrency: availableParallelism() }, () => {
  const corpus = temporaryDirOf({ after });
  let fuzzer: string;

  before(async () => {
    mkdirSync(buildDirectory, { recursive: true });
    fuzzer = await buildRust(["-p", "etcd-core", "--profile=test", "--features=fuzzing"], coverageFlags);
    await writeCorpus(corpus, new Prng(seed));
  });

  function fuzz(target: string, ...args: string[]): ReturnType<typeof attempt> {
    const options = [
      // To libFuzzer, 0 means a random seed.
      `-seed=${1 + (seed % 2 ** 30)}`,
      `-timeout=${30 * patience}`,
      "-entropic_scale_per_exec_time=1",
      "-print_funcs=0",
      "-malloc_limit_mb=64",
      `-artifact_prefix=${join(buildDirectory, target)}-`,
    ];
    return attempt(fuzzer, [...options, ...args], { env: { FUZZ_TARGET: target, TMPDIR: corpus } });
  }

  test("finds a planted overflow that depends on eight bytes of the input", async () => {
    const { hasFailed, output } = await fuzz("planted", "-runs=50000000", "-max_len=16", `-artifact_prefix=${corpus}/`);
    assert.match(output, /AddressSanitizer: heap-buffer-overflow/);
    assert.ok(hasFailed);
  });

  for (const target of targets) {
    test(`finds no failure in ${target}`, async (t) => {
      const inputs = join(corpus, target);
      assert.notEqual(readdirSync(inputs).length, 0, "the tests have generated inputs");
      const { hasFailed, output } = await fuzz(target, `-max_total_time=${seconds}`, inputs);
      const report = output.replace(/^#\d+\t.*\n/gm, "");
      assert.ok(!hasFailed, `${report}\nTo repeat it: FUZZ_TARGET=${target} ${fuzzer} FILE`);
      const [first, last] = output.matchAll(/^#(\d+)\s+(?:INITED|DONE)\s+cov: (\d+)/gm);
      assert.ok(first !== undefined && last !== undefined, report);
      t.diagnostic(
        `${target}: ${last[1]} inputs reached ${last[2]} edges, and the ${first[1]} initial ones ${first[2]}`,
      );
    });
  }
});
