/** Tests how a command line selects a subcommand. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { command } from "./command.js";
import { boolFlag, stringFlag } from "./flags.js";

const root = command({
  use: "tool",
  short: "",
  persistentFlags: { endpoints: stringFlag(""), debug: boolFlag("") },
  commands: [
    command({
      use: "member",
      short: "",
      persistentFlags: { all: boolFlag("") },
      commands: [command({ use: "list", short: "" }), command({ use: "listen", short: "" })],
    }),
    command({ use: "move", short: "" }),
    command({ use: "secret", short: "", isHidden: true }),
    command({ use: "extra", short: "", isExtension: true }),
  ],
});

test("finds the deepest command that the positional words name or abbreviate", () => {
  for (const [line, path, rest] of [
    ["--endpoints x member -w json list y", "tool member list", "--endpoints x -w json y"],
    ["--debug me --all liste", "tool member listen", "--debug --all"],
    ["--all member list", "tool", "--all member list"],
    ["--endpoints -- move", "tool move", "--endpoints --"],
    ["member -- list", "tool member", "-- list"],
    ["member nope list", "tool member", "nope list"],
    ["m list", "tool", "m list"],
    ["secret", "tool secret", ""],
    ["extra", "tool extra", ""],
    ["sec", "tool", "sec"],
    ["ext", "tool", "ext"],
  ] as const) {
    const found = root.find(line.split(" "));
    assert.deepEqual([found.command.path, found.rest.join(" ")], [path, rest], line);
  }
});
