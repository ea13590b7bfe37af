/**
 * Replays the test transcripts of go.etcd.io/raft against this Raft implementation. The transcripts are not in the
 * repository: the test looks for them in ../shared/raft-testdata and is skipped if they are missing. Log lines are
 * ignored; messages, Ready contents and states must match.
 */
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { packageRoot } from "../support/index.js";
import { Interaction } from "./interaction.js";
import { ConfChangeReplay } from "./replay-conf-change.js";
import { replayQuorum } from "./replay-quorum.js";
import { parseTranscript, type Directive } from "./transcript.js";

const data = path.join(packageRoot, "..", "shared", "raft-testdata");
const skip = existsSync(data) ? false : `no transcripts in ${data}`;

/** Parses all transcripts in a directory. */
function transcripts(dir: string): { name: string; directives: Directive[] }[] {
  if (skip !== false) return [];
  return readdirSync(path.join(data, dir))
    .sort()
    .map((name) => {
      const file = path.join(data, dir, name);
      return { name, directives: parseTranscript(name, readFileSync(file, "utf8")) };
    });
}

const logLine = /^\s*(DEBUG|INFO|WARN|ERROR|FATAL) /;

/** Returns the output without log lines and without the "ok" that a command prints when it has no other output. */
function withoutLogLines(text: string): string[] {
  return text.split("\n").filter((line) => line !== "" && line !== "ok" && !logLine.test(line));
}

/** Returns the result of a quorum command, which follows a human-readable chart. */
function lastLine(text: string): string {
  return text.split("\n").at(-1)!.replace("<empty majority quorum>", "");
}

function locationOf(directive: Directive): string {
  return `${directive.file}:${directive.line}: ${directive.command}`;
}

for (const dir of ["quorum", "confchange", "interaction"]) {
  test(`${dir} transcripts of go.etcd.io/raft`, { skip }, async (t) => {
    const cases = transcripts(dir);
    assert.ok(cases.length > 0, `no transcripts in ${dir}`);
    for (const { name, directives } of cases) {
      await t.test(name, () => replay(dir, directives));
    }
  });
}

function replay(dir: string, directives: readonly Directive[]): void {
  assert.ok(directives.length > 0, "no directive was read");
  const confChange = new ConfChangeReplay();
  const interaction = new Interaction();
  for (const directive of directives) {
    switch (dir) {
      case "quorum":
        assert.equal(replayQuorum(directive), lastLine(directive.expected), locationOf(directive));
        break;
      case "confchange":
        assert.equal(confChange.run(directive), directive.expected, locationOf(directive));
        break;
      default:
        assert.deepEqual(interaction.run(directive), withoutLogLines(directive.expected), locationOf(directive));
    }
  }
}

test("the replay detects a mismatch", () => {
  const wrong = parseTranscript("wrong", "committed cfg=(1,2,3) idx=(1,2,3)\n----\n3\n");
  assert.throws(() => replay("quorum", wrong));
  const changed = parseTranscript("changed", "simple\nv1\n----\nvoters=(2)\n");
  assert.throws(() => replay("confchange", changed));
  const text = "add-nodes 1 voters=(1) index=3\n----\n\ncampaign 1\n----\n\nraft-state\n----\n1: StateLeader\n";
  assert.throws(() => replay("interaction", parseTranscript("other", text)));
});
