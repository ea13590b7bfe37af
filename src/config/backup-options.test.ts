/** The backup options, from flags, variables and the configuration file. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { failure, load, type Env } from "./load.test-support.js";

const hour = 3_600_000;
const directory = mkdtempSync(join(tmpdir(), "backup-options-"));
after(() => rmSync(directory, { recursive: true }));

type Source = readonly [args: readonly string[], env: Env];

function fromFile(name: string, value: string): Source {
  writeFileSync(join(directory, "etcd.yaml"), `${name}: ${value}\n`);
  return [["--config-file", join(directory, "etcd.yaml")], {}];
}

const sourcesOf = (name: string, value: string): Source[] => [
  [[`--${name}=${value}`], {}],
  [[], { [`ETCD_${name.toUpperCase().replaceAll("-", "_")}`]: value }],
  fromFile(name, value),
];

test("periods accept days, weeks and fractions", () => {
  const hours = { "7d": 168, "1.5h": 1.5, "0.5d": 12, "2w": 336, "1d 12h": 36, "90m": 1.5, "168h0m0s": 168 };
  for (const [text, count] of Object.entries(hours)) {
    for (const source of sourcesOf("backup-retention", text))
      assert.equal(load(...source).config.backupRetention, count * hour, text);
    for (const source of sourcesOf("backup-interval", text))
      assert.equal(load(...source).config.backupInterval, count * hour, text);
  }
});

test("the file still accepts a period in nanoseconds", () => {
  assert.equal(load(...fromFile("backup-retention", "3600000000000")).config.backupRetention, hour);
});

test("a period without a unit, or below a second, is rejected with the cause", () => {
  const causes = {
    "7": /7 has no unit/,
    "1.5": /1\.5 has no unit/,
    "604800": /604800 has no unit/,
    "7ns": /at least 1s/,
    "0s": /at least 1s/,
    "-1d": /at least 1s/,
    "1month": /not a duration/,
    "1.2.3d": /not a duration/,
  };
  for (const name of ["backup-retention", "backup-interval"])
    for (const [text, cause] of Object.entries(causes))
      for (const source of sourcesOf(name, text)) assert.match(failure(...source)[1], cause, text);
});

test("an unexpanded ~ is rejected", () => {
  for (const source of sourcesOf("backup-to", "~/backup")) assert.match(failure(...source)[1], /unexpanded ~/);
});
