import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirOf } from "../base/temporary-dir.test-support.js";
import { config, failure, load } from "./load.test-support.js";

const current = config("--feature-gates=InitialCorruptCheck=true", "--snapshot-catchup-entries=7");

test("an experimental flag sets its replacement, which the warning names", () => {
  const loaded = load(["--experimental-initial-corrupt-check", "--experimental-snapshot-catchup-entries", "7"]);
  assert.deepEqual(loaded.config, current);
  assert.deepEqual(
    loaded.warnings.map(({ fields }) => fields["replacement"]),
    ["--snapshot-catchup-entries", "--feature-gates=InitialCorruptCheck=true"],
  );
  assert.match(failure(["--experimental-corrupt-check-time=soon"])[1], /for flag -experimental-corrupt-check-time/);
});

test("experimental variables and keys of the configuration file work too", (t) => {
  const env = { ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK: "true", ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES: "7" };
  assert.deepEqual(load([], env).config, current);
  const directory = temporaryDirOf(t);
  const file = join(directory, "etcd.yml");
  writeFileSync(file, "experimental-initial-corrupt-check: true\nexperimental-snapshot-catch-up-entries: 7\n");
  assert.deepEqual(config("--config-file", file), current);
});

test("the current name takes precedence, even with its default value", () => {
  const flags = ["--feature-gates=CompactHashCheck=false", "--snapshot-catchup-entries=7"];
  const aliases = ["initial-corrupt-check", "compact-hash-check-enabled", "snapshot-catchup-entries=8"];
  assert.deepEqual(config(...flags, ...aliases.map((name) => `--experimental-${name}`)), current);
});
