/** What becomes of lines that an output does not take. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LogOutput } from "./log-output.js";

/** An output with room for `room` more bytes. */
function make(): { output: LogOutput; file: { room: number; text: string }; lost: number[] } {
  const file = { room: Infinity, text: "" };
  const lost: number[] = [];
  const take = (bytes: Uint8Array): number => {
    const taken = Math.min(file.room, bytes.length);
    file.room -= taken;
    file.text += Buffer.from(bytes.subarray(0, taken)).toString();
    return taken;
  };
  return { output: new LogOutput(take, (lines) => lost.push(lines)), file, lost };
}

test("completes a partially written line before the next one", () => {
  const { output, file, lost } = make();
  file.room = 3;
  output.add(Buffer.from("first\n"));
  output.add(Buffer.from("second\n"));
  assert.equal(file.text, "fir");
  file.room = 4;
  output.flush();
  assert.equal(file.text, "first\ns");
  file.room = Infinity;
  output.add(Buffer.from("third\n"));
  assert.equal(file.text, "first\nsecond\nthird\n");
  assert.deepEqual(lost, []);
});

test("drops and counts lines while the queue is full, and resumes when the output is writable", () => {
  const { output, file, lost } = make();
  file.room = 0;
  const line = `${"x".repeat(1023)}\n`;
  for (let i = 0; i < 1000; i++) output.add(Buffer.from(line));
  assert.deepEqual(lost, []);
  file.room = Infinity;
  output.add(Buffer.from("last\n"));
  const kept = file.text.split("\n").length - 2;
  assert.equal(kept, 256);
  assert.deepEqual(lost, [1000 - kept]);
  assert.ok(file.text.endsWith(`${line}last\n`));
  output.flush();
  assert.equal(lost.length, 1, "reports dropped lines only once");
});

test("retries queued lines on a timer, without waiting for another line", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const { output, file } = make();
  file.room = 0;
  output.add(Buffer.from("kept\n"));
  t.mock.timers.tick(1000);
  assert.equal(file.text, "");
  file.room = Infinity;
  t.mock.timers.tick(1000);
  assert.equal(file.text, "kept\n");
});
