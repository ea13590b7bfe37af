import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { linkOrCopy } from "./files.js";
import { temporaryDirOf } from "./temporary-dir.test-support.js";

function failCalls(t: TestContext, code: string, names: readonly ("linkSync" | "copyFileSync" | "chmodSync")[]): void {
  for (const name of names)
    t.mock.method(fs, name, () => {
      throw Object.assign(new Error(code), { code });
    });
  syncBuiltinESMExports();
  t.after(() => {
    t.mock.restoreAll();
    syncBuiltinESMExports();
  });
}

for (const names of [[], ["linkSync"], ["linkSync", "copyFileSync", "chmodSync"]] as const) {
  test(`linkOrCopy works without [${names.join(", ")}]`, (t) => {
    const dir = temporaryDirOf(t);
    const [from, to, content] = [join(dir, "from"), join(dir, "to"), randomBytes(2_500_000)];
    fs.writeFileSync(from, content, { mode: 0o600 });
    failCalls(t, "EPERM", names);
    linkOrCopy(from, to);
    assert.ok(fs.readFileSync(to).equals(content));
    const { nlink, mode } = fs.statSync(to);
    assert.deepEqual([nlink, mode & 0o777], [names.length === 0 ? 2 : 1, 0o600]);
  });
}

test("linkOrCopy reports an I/O error", (t) => {
  failCalls(t, "EIO", ["linkSync"]);
  assert.throws(() => linkOrCopy("from", "to"), /EIO/);
});
