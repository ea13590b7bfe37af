/** Tests that a mistake in a script does not give a user an empty or shortened password. */
import assert from "node:assert/strict";
import { callAt, test } from "../../support/index.js";
import { ToolHarness } from "./harness.js";

test("an empty password never logs in, and a password of several words is not shortened", async (t) => {
  const harness = await ToolHarness.start(() => ["--bcrypt-cost=4"]);
  t.after(() => harness.stop());
  for (const [args, stdin] of [
    [["root", "--interactive=false"], "\n"],
    [["ann:"], ""],
  ] as const) {
    const { code, stderr } = await harness.run(["user", "add", ...args], stdin);
    assert.equal(code, 0);
    assert.match(stderr, /^Warning: the password is empty/);
  }
  assert.equal((await harness.run(["user", "add", "certified", "--no-password"])).stderr, "");
  for (const args of [
    ["add", "bob"],
    ["passwd", "ann"],
  ]) {
    const { code, stderr } = await harness.run(["user", ...args, "--interactive=false"], "correct horse\n");
    assert.notEqual(code, 0);
    assert.match(stderr, /must be one word/);
  }
  assert.equal(await harness.ctl("user", "list"), "ann\ncertified\nroot\n");

  await harness.ctl("auth", "enable");
  for (const password of ["", "\0", `${"\0".repeat(72)}x`]) {
    const login = callAt(harness.member.port, "Auth/Authenticate", { name: "root", password });
    await assert.rejects(login, /authentication failed, invalid user ID or password/);
  }
});
