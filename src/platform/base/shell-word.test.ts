import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { shellWord } from "./shell-word.js";

test("a shell reads the word as the original bytes", () => {
  const words = ["", "a b", "$(echo x)`echo y`", "it's", "*", "~", "é!", "a\n'\\b\x1b", Buffer.of(0xff, 0x61)];
  for (const word of words)
    assert.deepEqual(execFileSync("bash", ["-c", `printf %s ${shellWord(word)}`]), Buffer.from(word));
  assert.equal(shellWord("http://10.0.0.1:2379,/a/b"), "http://10.0.0.1:2379,/a/b");
});
