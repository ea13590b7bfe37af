import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { mayLoad } from "./consent.js";

function terminal(answer: string, isTTY: boolean): { input: PassThrough; output: PassThrough; said: () => string } {
  const input = Object.assign(new PassThrough(), { isTTY });
  input.end(answer);
  const output = new PassThrough();
  return { input, output, said: () => String(output.read() ?? "") };
}

test("loads an empty cluster without prompting", async () => {
  const quiet = terminal("", false);
  assert.equal(await mayLoad(0, false, quiet), true);
  assert.equal(quiet.said(), "");
});

test("requires confirmation for a cluster that holds other data", async () => {
  for (const [answer, agreed] of [
    ["y\n", true],
    ["YES\n", true],
    ["\n", false],
    ["no\n", false],
  ] as const) {
    const asked = terminal(answer, true);
    assert.equal(await mayLoad(1234, false, asked), agreed, answer);
    assert.match(asked.said(), /holds 1,234 keys.*Continue\?/s);
  }
});

test("requires --yes without a terminal, and still prints the warning", async () => {
  await assert.rejects(mayLoad(1, false, terminal("y\n", false)), /--yes/);
  const agreed = terminal("", false);
  assert.equal(await mayLoad(1, true, agreed), true);
  assert.match(agreed.said(), /holds 1 keys/);
});
