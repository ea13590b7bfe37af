import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { confirmLoad } from "./consent.js";

function terminal(answer: string, isTTY: boolean): { input: PassThrough; output: PassThrough; written: () => string } {
  const input = Object.assign(new PassThrough(), { isTTY });
  input.end(answer);
  const output = new PassThrough();
  return { input, output, written: () => String(output.read() ?? "") };
}

test("loads an empty cluster without prompting", async () => {
  const quiet = terminal("", false);
  assert.equal(await confirmLoad(0, false, quiet), true);
  assert.equal(quiet.written(), "");
});

test("requires confirmation for a cluster that holds other data", async () => {
  for (const [answer, agreed] of [
    ["y\n", true],
    ["YES\n", true],
    ["\n", false],
    ["no\n", false],
  ] as const) {
    const prompt = terminal(answer, true);
    assert.equal(await confirmLoad(1234, false, prompt), agreed, answer);
    assert.match(prompt.written(), /holds 1,234 keys.*Continue\?/s);
  }
});

test("requires --yes without a terminal, and still prints the warning", async () => {
  await assert.rejects(confirmLoad(1, false, terminal("y\n", false)), /--yes/);
  const agreed = terminal("", false);
  assert.equal(await confirmLoad(1, true, agreed), true);
  assert.match(agreed.written(), /holds 1 key /);
});
