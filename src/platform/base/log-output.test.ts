/** Tests of the queuing and dropping of lines that an output does not accept. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LogOutput } from "./log-output.js";

/** Creates a LogOutput that writes to a fake file, which accepts `file.capacity` more bytes. */
function createOutput(): { output: LogOutput; file: { capacity: number; text: string }; lost: number[] } {
  const file = { capacity: Infinity, text: "" };
  const lost: number[] = [];
  const sink = (bytes: Uint8Array): number => {
    const written = Math.min(file.capacity, bytes.length);
    file.capacity -= written;
    file.text += Buffer.from(bytes.subarray(0, written)).toString();
    return written;
  };
  return { output: new LogOutput(sink, (lines) => lost.push(lines)), file, lost };
}

test("completes a partially written line before the next one", () => {
  const { output, file, lost } = createOutput();
  file.capacity = 3;
  output.add(Buffer.from("first\n"));
  output.add(Buffer.from("second\n"));
  assert.equal(file.text, "fir");
  file.capacity = 4;
  output.flush();
  assert.equal(file.text, "first\ns");
  file.capacity = Infinity;
  output.add(Buffer.from("third\n"));
  assert.equal(file.text, "first\nsecond\nthird\n");
  assert.deepEqual(lost, []);
});

test("drops and counts lines while the queue is full, and resumes when the output is writable", () => {
  const { output, file, lost } = createOutput();
  file.capacity = 0;
  const line = `${"x".repeat(1023)}\n`;
  for (let i = 0; i < 1000; i++) output.add(Buffer.from(line));
  assert.deepEqual(lost, []);
  file.capacity = Infinity;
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
  const { output, file } = createOutput();
  file.capacity = 0;
  output.add(Buffer.from("kept\n"));
  t.mock.timers.tick(1000);
  assert.equal(file.text, "");
  file.capacity = Infinity;
  t.mock.timers.tick(1000);
  assert.equal(file.text, "kept\n");
});
