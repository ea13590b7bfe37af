import assert from "node:assert/strict";
import { test } from "node:test";
import { boolFlag, durationFlag, FlagSet, stringFlag } from "./flags.js";

const flags = {
  "write-out": stringFlag("", "simple", { short: "w" }),
  interactive: boolFlag("", false, { short: "i" }),
  listen: boolFlag("", false, { short: "l" }),
};

function newSet(): FlagSet {
  const set = new FlagSet();
  set.add(flags);
  return set;
}

/** Returns the values of -w, -i and -l, followed by the positional arguments. */
function parse(line: string): unknown[] {
  const set = newSet();
  const positional = set.parse(line.split(" "));
  return [...Object.values(set.values(flags)), ...positional];
}

test("a value is attached to its flag, or is the next argument", () => {
  for (const [value, ...lines] of [
    ["json", "--write-out=json", "--write-out json", "-w json", "-wjson", "-w=json", "-w a -w json"],
    ["", "--write-out="],
    ["a=\nb", "--write-out=a=\nb", "-wa=\nb"],
    ["--x", "--write-out --x"],
    ["--", "-w --"],
    ["=", "-w="],
  ])
    for (const line of lines) assert.deepEqual(parse(line), [value, false, false], line);
});

test("a boolean flag never takes the next argument, and other letters may follow it", () => {
  for (const line of ["--interactive false", "-i false"])
    assert.deepEqual(parse(line), ["simple", true, false, "false"]);
  for (const line of ["-i --interactive=false", "-i -i=false"]) assert.deepEqual(parse(line), ["simple", false, false]);
  for (const line of ["-iwjson", "-iw json", "-iw=json"]) assert.deepEqual(parse(line), ["json", true, false]);
  assert.deepEqual(parse("-il"), ["simple", true, true]);
  assert.deepEqual(parse("-il=false"), ["simple", true, false]);
});

test("positional arguments keep their order, and include everything after --", () => {
  assert.deepEqual(parse("a -i -  -- -l --"), ["simple", true, false, "a", "-", "", "-l", "--"]);
});

test("reports the leftmost problem", () => {
  for (const [line, message] of [
    ["---x", "bad flag syntax: ---x"],
    ["--=x", "bad flag syntax: --=x"],
    ["--nope=1 ---x", "unknown flag: --nope"],
    ["--write", "unknown flag: --write"],
    ["--write-out", "flag needs an argument: --write-out"],
    ["-iw", "flag needs an argument: 'w' in -w"],
    ["-izq", "unknown shorthand flag: 'z' in -zq"],
    ["-i=", "unknown shorthand flag: '=' in -="],
    ["-i-listen", "unknown shorthand flag: '-' in --listen"],
    ["-i=x -z", 'invalid argument "x" for "-i, --interactive" flag: strconv.ParseBool: parsing "x": invalid syntax'],
  ] as const)
    assert.throws(() => parse(line), { name: "FlagError", message });
});

test("only a lone flag that is not known to be boolean consumes the next argument", () => {
  const args = ["--write-out", "-w", "--nope", "-z", "--listen", "-i", "--write-out=a", "-w=", "-iw", "-", "a"];
  assert.deepEqual(
    args.filter((arg) => newSet().consumesNextArg(arg)),
    args.slice(0, 4),
  );
});

test("a long duration fits in a timer", () => {
  const durations = { timeout: durationFlag("", 0, "") };
  const set = new FlagSet();
  set.add(durations);
  set.parse(["--timeout=1000h"]);
  assert.equal(set.values(durations).timeout, 24 * 24 * 3_600_000);
});
