/** Tests the audit log's destinations: standard output, FIFOs and rotated files. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { constants, openSync } from "node:fs";
import { open, readdir, rename, rm, stat, truncate, writeFile } from "node:fs/promises";
import { Socket } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { base64, callAt, metricBecomes, readMetric, temporaryDirOf, until, type Member } from "../support/index.js";
import { parseLines, readLines, startAudited, waitForLine, type AuditLine } from "./audited-member.js";

const written = "etcd_audit_lines_total";
const dropped = "etcd_audit_lines_dropped_total";
const rotateAtOneMegabyte = '--audit-rotation-config-json={"maxsize":1}';

const get = (member: Member, key: string): Promise<unknown> => callAt(member.port, "KV/Range", { key: base64(key) });
/** Returns the first letter of each line's key. */
const initials = (lines: readonly AuditLine[]): string =>
  lines.map(({ request }) => String(request["key"])[0]).join("");
const long = (letter: string): string => letter.repeat(700_000);

async function makeFifo(t: TestContext): Promise<string> {
  const path = join(temporaryDirOf(t), "audit.fifo");
  execFileSync("mkfifo", [path]);
  return path;
}

/** Reads `count` lines from the FIFO and closes it. */
async function readFifo(path: string, count: number): Promise<AuditLine[]> {
  // Open for writing too, so that reads do not hit end of file before the member has opened the FIFO.
  const reader = new Socket({ fd: openSync(path, constants.O_RDWR | constants.O_NONBLOCK), writable: false });
  let text = "";
  for await (const chunk of reader) if ((text += String(chunk)).split("\n").length > count) break;
  return parseLines(text);
}

for (const destination of ["stdout", "/dev/stdout"]) {
  test(`writes to ${destination}, which is a socket here as under systemd, and does not rotate it`, async (t) => {
    const member = await startAudited(t, destination, rotateAtOneMegabyte);
    for (const key of [long("a"), long("b"), "c"]) await get(member, key);
    await until(() => member.stdout.split("\n").length > 3, "three lines");
    assert.equal(initials(parseLines(member.stdout)), "abc");
  });
}

test("a FIFO may have no reader: lines are dropped and counted until one connects", async (t) => {
  const path = await makeFifo(t);
  const member = await startAudited(t, path, rotateAtOneMegabyte);
  await get(member, "lost");
  await metricBecomes(member.port, dropped, 1);
  for (const keys of [[long("a"), long("b")], ["c"]]) {
    const reading = readFifo(path, keys.length);
    for (const key of keys) await get(member, key);
    assert.equal(initials(await reading), keys.map((key) => key[0]).join(""));
  }
  await metricBecomes(member.port, written, 3);
  assert.ok((await stat(path)).isFIFO());
});

test("a stalled reader blocks neither requests nor shutdown, and every line is accounted for", async (t) => {
  const path = await makeFifo(t);
  const stalled = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  t.after(() => stalled.close());
  const member = await startAudited(t, path);
  const requests = 60;
  for (let i = 0; i < requests; i++) await get(member, long("k"));
  await until(async () => (await readMetric(member.port, dropped)) > 0, "the queue overflows");
  assert.deepEqual(await member.stop(), { code: null, signal: "SIGTERM" });
  const warnings = member.log.filter((line) => line.includes("dropped audit log lines"));
  const reported = warnings.reduce((sum, line) => sum + (JSON.parse(line) as { dropped: number }).dropped, 0);
  assert.equal(reported, requests);
});

test("follows logrotate's move, move and create, deletion and copytruncate", async (t) => {
  const directory = temporaryDirOf(t);
  const path = join(directory, "audit.log");
  const member = await startAudited(t, path, rotateAtOneMegabyte);
  const expectOnly = async (key: string): Promise<void> => {
    await get(member, key);
    await waitForLine(path, ({ request }) => request["key"] === key);
    assert.equal(initials(await readLines(path)), key[0]);
  };
  await expectOnly("a");
  await rename(path, `${path}.1`);
  await expectOnly("b");
  await rename(path, `${path}.2`);
  await writeFile(path, "");
  await expectOnly("c");
  await rm(path);
  await expectOnly(long("d"));
  await truncate(path);
  await expectOnly(long("e"));
  assert.deepEqual((await readdir(directory)).toSorted(), ["audit.log", "audit.log.1", "audit.log.2"]);

  await expectOnly(long("f"));
  const rotated = (await readdir(directory)).find((name) => name.startsWith("audit-"));
  assert.equal(initials(await readLines(join(directory, rotated!))), "e");
  assert.equal(await readMetric(member.port, dropped), 0);
});
