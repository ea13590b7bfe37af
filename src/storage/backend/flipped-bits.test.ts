/** Flips a bit in each field of each kind of LMDB page. `SEED` selects the bits. */
import assert from "node:assert/strict";
import { spawnSync, type SpawnSyncReturns } from "node:child_process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { chooseSeed, chooseSeeds } from "../../platform/base/seed.test-support.js";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";
import { isLongRun } from "../../platform/base/test-tier.test-support.js";

const program = fileURLToPath(new URL("flipped-bits.test-support.js", import.meta.url));
/** Without native/lmdb/page-checks.c, these make LMDB corrupt the heap, or fail a commit with EFAULT or MDB_PROBLEM. */
const regressionSeeds = isLongRun() ? [2, 8, 2_096_774_189, 1_820_234_413] : [];
const skip = process.platform !== "linux" && "the crash handler is only available on Linux";

function run(
  dir: string,
  mode: "stopped" | "running",
  seed: number,
  firstTrial: number,
): SpawnSyncReturns<string> & { trial: string } {
  const options = { encoding: "utf8", timeout: 600_000, killSignal: "SIGKILL" } as const;
  const result = spawnSync(process.execPath, [program, dir, mode, String(seed), String(firstTrial)], options);
  return { ...result, trial: result.stdout.trim().split("\n").at(-1)! };
}

test("a bit that flips while the store is closed fails the verification, or affects no read and no write", (t) => {
  const seed = chooseSeed();
  const { status, trial, stderr } = run(temporaryDirOf(t), "stopped", seed, 0);
  assert.equal(status, 0, `seed ${seed}, trial ${trial}: ${stderr}`);
});

test(
  "a bit that flips while the store is open leads to correct results or an error about the database",
  { skip },
  (t) => {
    for (const seed of chooseSeeds(1, regressionSeeds)) {
      const dir = temporaryDirOf(t);
      for (let next = 0; ;) {
        const { status, trial, stderr } = run(dir, "running", seed, next);
        if (status === 0) break;
        const explanation = /"fatal".*page.* is corrupt|^commit failed: .*corrupt|^StoreCorruptError: /m;
        assert.match(stderr, explanation, `seed ${seed}, trial ${trial}: ${stderr}`);
        assert.notEqual(trial, "", stderr);
        next = Number.parseInt(trial) + 1;
      }
    }
  },
);
