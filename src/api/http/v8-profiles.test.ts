/** Profiles the test's own thread and decodes the result as pprof would. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { profileThread, type ThreadProfile } from "../../platform/base/index.js";
import { decodeProfile, type Profile } from "../../proto/index.js";
import { cpuProfile, heapProfile } from "./v8-profiles.js";

/** Returns each sample's function names, innermost first, and its last value. */
const stacksOf = ({ stringTable, function: functions, location, sample }: Profile): [string[], number][] =>
  sample.map(({ locationId, value }) => {
    const names = locationId.map((id) => {
      const { functionId } = location.find((one) => one.id === id)!.line[0]!;
      return stringTable[functions.find((one) => one.id === functionId)!.name]!;
    });
    return [names, value.at(-1)!];
  });

function spin(untilMs: number): number {
  let iterations = 0;
  while (performance.now() < untilMs) iterations++;
  return iterations;
}

test("a CPU profile shows the busy function under the thread's name", async () => {
  const timer = setInterval(() => spin(performance.now() + 20), 1);
  const isSpinning = ([names]: [string[], number]): boolean => names[0] === "v8-profiles.test.spin";
  let seconds = 0.15;
  let thread: ThreadProfile;
  let profile: Profile;
  // On a busy machine, this thread may not be scheduled within such a short profile.
  do {
    seconds *= 2;
    thread = JSON.parse(await profileThread("here", { kind: "cpu", seconds })) as ThreadProfile;
    profile = decodeProfile(cpuProfile([thread], seconds).encode(Date.now()));
  } while (!stacksOf(profile).some(isSpinning) && seconds < 60);
  clearInterval(timer);
  assert.equal(profile.stringTable[0], "");
  assert.deepEqual(
    profile.sampleType.map(({ type, unit }) => [profile.stringTable[type], profile.stringTable[unit]]),
    [
      ["samples", "count"],
      ["cpu", "nanoseconds"],
    ],
  );
  const [stack, value] = stacksOf(profile).find(isSpinning)!;
  assert.equal(stack.at(-1), "thread here");
  assert.ok(value >= profile.period && profile.period === 10_000_000);
  assert.match(
    cpuProfile([thread], seconds).text(),
    /@ here\n#\tv8-profiles\.test\.spin\t.*v8-profiles\.test\.js:\d+\n/,
  );
});

test("a heap profile shows allocation sites and buffer memory", async () => {
  await profileThread("here", { kind: "heap" });
  const held = Array.from({ length: 200_000 }, (_, i) => ({ i }));
  const thread = JSON.parse(await profileThread("here", { kind: "heap" })) as ThreadProfile;
  const stacks = stacksOf(decodeProfile(heapProfile([thread]).encode(Date.now())));
  assert.ok(held.length > 0);
  const total = (name: string): number =>
    stacks.filter(([names]) => names.some((each) => each.includes(name))).reduce((sum, [, value]) => sum + value, 0);
  assert.ok(total("v8-profiles.test.") > 1_000_000, JSON.stringify(stacks));
  assert.ok(total("(buffers)") > 0);
});
