/** Tests of the backup options, set by flags, environment variables and the configuration file. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { temporaryDirOf } from "../base/temporary-dir.test-support.js";
import { failure, load, type Env } from "./load.test-support.js";

const hour = 3_600_000;
const directory = temporaryDirOf({ after });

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

const messagesOf = (...source: Source): string =>
  load(...source)
    .warnings.filter(({ level }) => level !== "info")
    .map(({ message, fields }) => `${message} ${JSON.stringify(fields)}`)
    .join("\n");

test("an empty key file is rejected if backups are enabled", () => {
  const rejected = /--backup-encryption-key-file is empty/;
  assert.match(failure(["--backup-to=/b", "--backup-encryption-key-file", ""])[1], rejected);
  assert.match(failure(["--backup-to=/b"], { ETCD_BACKUP_ENCRYPTION_KEY_FILE: "" })[1], rejected);
  for (const value of ["", '""'])
    assert.match(failure(...fromFile("backup-to: /b\nbackup-encryption-key-file", value))[1], rejected);
  assert.equal(messagesOf(["--backup-encryption-key-file="], {}), "");
});

test("an empty --backup-to or --audit-log disables the feature with a warning", () => {
  for (const name of ["backup-to", "audit-log"])
    for (const source of sourcesOf(name, "")) assert.match(messagesOf(...source), new RegExp(`--${name} is empty`));
  assert.equal(messagesOf([], {}), "");
});

test("unknown backup and audit keys in the file are reported, and others are not", () => {
  for (const key of ["backup-encryption-key", "audit-logs", "backup_to"])
    assert.match(messagesOf(...fromFile(key, "/x")), new RegExp(`unknown key.*"${key}"`));
  for (const key of ["Backup-To", "something-else"]) assert.equal(messagesOf(...fromFile(key, "/x")), "");
});

test("a mistyped URL is rejected", () => {
  for (const location of ["s3:/bkt/q", "s3:bkt", "S3:/bkt", "s3//bkt", "gs:/bkt"])
    assert.match(failure([`--backup-to=${location}`])[1], /mistyped URL/);
  for (const location of ["s3://bkt/q", "./s3:/q", "s3", "/mnt/a:/b"])
    assert.equal(messagesOf([`--backup-to=${location}`], {}), "");
});

test("a location among the member's files is rejected, and one in the data directory is reported", () => {
  const args = (location: string): string[] => ["--data-dir=/d/", "--wal-dir=/w", `--backup-to=${location}`];
  for (const location of ["/d/member", "/d/x/../member/snap/b", "/w", "/w/b/"])
    assert.match(failure(args(location))[1], /is inside/);
  for (const location of ["/d", "/d/members"])
    assert.match(messagesOf(args(location), {}), /inside the data directory/);
  for (const location of ["/d2", "/wal", "/"]) assert.equal(messagesOf(args(location), {}), "");
});
