/**
 * Runs existing tests with the page allocator, LMDB and the addon under sanitizers (docs/internals/memory-safety.md).
 * Needs LONG=1. SEED is passed on to those tests.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { before, describe, test } from "node:test";
import { temporaryDirOf } from "../../support/index.js";
import { skip } from "./build.js";
import { createCopy, plantInAllocator, runSanitized } from "./sanitized-copy.js";

/** Together, these use LMDB and most unsafe Rust. None measures memory. */
const files = [
  "test/e2e/large/free-space",
  "src/storage/backend/backend",
  "src/storage/backend/compression",
  "src/storage/backend/page-checks",
  "src/storage/snap/environment-from-file",
  "src/storage/snap/record-tree",
  "src/storage/wal/wal",
  "src/apply/read/native-fetch",
  "src/platform/native/edge",
  "src/platform/native/edge-threads",
  "src/platform/native/mailbox",
  "src/platform/native/timer",
  "test/fuzz/certificates",
  "test/e2e/defrag",
  "test/e2e/http-framing",
  "test/e2e/snapshot-install",
  "test/e2e/tls-cluster",
];

/** Passes the addon a list of write instructions that ends in the middle of a put. */
const truncatedInstructions = `
  import { newRecordPacker } from "./dist/src/platform/native/index.js";
  import { addressOf } from "./dist/src/storage/backend/lmdb-package.js";
  globalThis.instructions = Uint32Array.of(15, 0).buffer;
  await newRecordPacker().pack(addressOf(instructions), 0);`;

describe("under sanitizers", { skip }, () => {
  before(createCopy);

  describe("existing tests", { concurrency: 2 }, () => {
    for (const file of files) {
      test(`${file} passes without a report`, async (t) => {
        const args = ["--test-reporter=tap", join("dist", `${file}.test.js`)];
        const { hasFailed, output, reports } = await runSanitized(temporaryDirOf(t), args);
        assert.ok(reports === "", reports);
        assert.ok(!hasFailed, output);
        assert.match(output, /^# pass [1-9][^]*^# skipped 0$/m);
      });
    }
  });

  test("a planted overflow in Rust is reported", async (t) => {
    const { reports } = await runSanitized(temporaryDirOf(t), ["--input-type=module", "-e", truncatedInstructions]);
    assert.match(reports, /AddressSanitizer: heap-buffer-overflow[^]*Instructions/);
  });

  // This test comes last, because it changes the copy.
  test("an overflow and an invalid shift that are planted in a member's allocator are reported", async (t) => {
    await plantInAllocator(
      [
        "int ends_free = space->bitmap[(region + 1) * REGION_WORDS - 1]",
        "int ends_free = space->bitmap[(region + 1) * REGION_WORDS]",
      ],
      ["(has_grown && ends_free)", "ends_free"],
      ["~word) >> (page % 64)", "~word) >> page"],
    );
    const { reports } = await runSanitized(temporaryDirOf(t), ["dist/test/e2e/http-framing.test.js"]);
    assert.match(reports, /AddressSanitizer: heap-buffer-overflow[^]*free-space\.c/);
    assert.match(reports, /free-space\.c:.* runtime error: shift exponent/);
  });
});
