/**
 * Tests that when the file is corrupted while LMDB has it mapped, the process exits with an error message rather than
 * dying silently from a signal.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { platform } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { fileURLToPath } from "node:url";
import { temporaryDirOf } from "../../platform/base/temporary-dir.test-support.js";

const program = fileURLToPath(new URL("crash-handler.test-support.js", import.meta.url));
const skip = platform() === "linux" ? false : "the crash handler is only available on Linux";

function run(t: TestContext, ...args: string[]): { code: number | null; signal: string | null; stderr: string } {
  const dir = temporaryDirOf(t);
  const { status, signal, stdout, stderr } = spawnSync(process.execPath, [program, join(dir, "db"), ...args], {
    encoding: "utf8",
    timeout: 600_000,
    killSignal: "SIGKILL",
  });
  assert.match(stdout, /^corrupted$/m, stderr);
  return { code: status, signal, stderr };
}

/** Finds and parses the fatal line, which has the same format as other log lines. */
function fatalLine(stderr: string): { level: string; msg: string; error: string; ts: string; caller: string } {
  const line = stderr.split("\n").find((each) => each.startsWith('{"level":"fatal"'));
  assert.ok(line, stderr);
  return JSON.parse(line) as ReturnType<typeof fatalLine>;
}

test("reports an unreadable page and exits with status 1", { skip }, (t) => {
  const { code, stderr } = run(t, "cut");
  assert.equal(code, 1);
  const { msg, error, ts, caller } = fatalLine(stderr);
  assert.equal(msg, "failed to read the database");
  assert.match(error, /^page \d+ of \/\S+\/db cannot be read \(SIGBUS\): .*Restart the member/);
  assert.ok(Math.abs(Date.parse(ts) - Date.now()) < 600_000, ts);
  assert.match(caller, /^\S+\/\S+:\d+$/);
});

test("exits with status 1 and advice when LMDB aborts on a corrupt page", { skip }, (t) => {
  const { code, stderr } = run(t, "rot");
  assert.equal(code, 1, stderr);
  assert.match(fatalLine(stderr).error, /^a database page failed an LMDB assertion \(SIGABRT\): .*Restart the member/);
});

for (const name of ["SIGABRT", "SIGBUS", "SIGSEGV"]) {
  test(`an unrelated ${name} still kills the process, and V8 still handles its own traps`, { skip }, (t) => {
    const { signal, stderr } = run(t, name);
    assert.equal(signal, name, stderr);
    assert.doesNotMatch(stderr, /"fatal"/, "a signal sent with kill must not be reported as a database error");
  });
}
