import assert from "node:assert/strict";
import { test } from "node:test";
import { JsonStream } from "./json-stream.js";

/** Feeds the text in chunks of `size` bytes, and returns the objects and the final state. */
function split(text: string, size: number, bytesMax = 1000): { objects: string[]; state: string } {
  const objects: string[] = [];
  const stream = new JsonStream(bytesMax, (json) => objects.push(Buffer.from(json).toString()));
  const bytes = Buffer.from(text);
  for (let at = 0; at < bytes.length; at += size) {
    // Overwrite each chunk afterwards, because real callers reuse its memory.
    const chunk = Uint8Array.from(bytes.subarray(at, at + size));
    stream.push(chunk);
    chunk.fill(0x21);
  }
  stream.end();
  return { objects, state: stream.state };
}

const cases: readonly (readonly [text: string, objects: readonly string[], state: string])[] = [
  ["", [], "open"],
  [" \r\n\t", [], "open"],
  ['{"a":1}', ['{"a":1}'], "open"],
  ['{}{}\n {"b":[{"c":{}}]}', ["{}", "{}", '{"b":[{"c":{}}]}'], "open"],
  ['{"}":"{\\"}"}{}', ['{"}":"{\\"}"}', "{}"], "open"],
  ['{"\\\\":"]"}{}', ['{"\\\\":"]"}', "{}"], "open"],
  ['{"é":"€𝄞"}', ['{"é":"€𝄞"}'], "open"],
  ['{"a":1}x{}', ['{"a":1}'], "broken"],
  ["{},{}", ["{}"], "broken"],
  ["[{}]", [], "broken"],
  ["null", [], "broken"],
  ['{"a":', [], "broken"],
  ['{}{"a', ["{}"], "broken"],
];

test("yields the same objects regardless of the chunk size", () => {
  for (const [text, objects, state] of cases) {
    for (const size of [1, 2, 3, 7, 1000])
      assert.deepEqual(split(text, size), { objects, state }, `${text} by ${size}`);
  }
});

test("stops at an oversized object, whether or not it is complete", () => {
  const long = JSON.stringify({ a: "x".repeat(20) });
  assert.deepEqual(split(`{}${long}{}`, 1000, long.length), { objects: ["{}", long, "{}"], state: "open" });
  for (const size of [1, 5, 1000]) {
    assert.deepEqual(split(`{}${long}{}`, size, long.length - 1), { objects: ["{}"], state: "tooLarge" });
    assert.deepEqual(split(`{}${long.slice(0, -2)}`, size, 10), { objects: ["{}"], state: "tooLarge" });
  }
});

test("stops if the callback throws", () => {
  let callCount = 0;
  const stream = new JsonStream(100, () => {
    callCount++;
    throw new Error("not for me");
  });
  assert.throws(() => stream.push(Buffer.from("{}{}")), /not for me/);
  stream.push(Buffer.from("{}"));
  assert.deepEqual([stream.state, callCount], ["broken", 1]);
});
