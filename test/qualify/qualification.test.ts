/** Tests the table of stages, and the driver with small stages in a temporary repository. */
import assert from "node:assert/strict";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { commitAll } from "../../scripts/release/git.test-support.js";
import { root, writeFile } from "../../scripts/release/host.js";
import { requireSummary } from "../../scripts/release/qualification.js";
import { temporaryDirOf } from "../../src/platform/base/temporary-dir.test-support.js";
import { unassignedFiles } from "../suites/run.js";
import { allSuites, testFiles } from "../suites/suites.js";
import { Qualification } from "./qualification.js";
import { prefixesOf, suitesOf, type Stage } from "./stage.js";
import { stages } from "./stages.js";

describe("the table", () => {
  const suites = stages.flatMap((stage) => suitesOf(stage, stages, { seed: 7, directory: "/build" }));

  test("runs every test file with LONG=1, a new seed and both tiers", () => {
    const complete = suites.filter(({ env, tier }) => env?.["LONG"] === "1" && env["SEED"] === "7" && tier === null);
    assert.deepEqual(unassignedFiles(complete, testFiles(".")), []);
  });

  test("runs every other suite, except two builds that it replaces", () => {
    const omitted = allSuites().filter(
      ({ kind, name }) => kind !== "node" && !suites.some((each) => each.name === name),
    );
    assert.deepEqual(
      omitted.map(({ name }) => name),
      ["addon", "release"],
    );
  });

  test("gives the release's programs to the tests with real processes, except those that instrument their own build", () => {
    const files = ["e2e", "conformance", "gateway", "fuzz"].flatMap((name) => testFiles(`test/${name}`));
    const onRelease = suites.filter(({ env }) => env?.["PROGRAMS"] === "/build/programs");
    assert.deepEqual(unassignedFiles(onRelease, files), testFiles("test/e2e/native"));
  });

  test("runs each of 48 schedules once, and those with a restart after the others", () => {
    const [first, second, alone] = suites.filter(({ env }) => env?.["SEEDS"] !== undefined);
    const seeds = [first, second, alone].flatMap((suite) => suite!.env!["SEEDS"]!.split(","));
    assert.deepEqual([seeds.length, new Set(seeds).size], [48, 48]);
    assert.deepEqual(alone!.after, [...new Set([first!.name, second!.name])]);
  });

  test("names only tests and scripts that exist", () => {
    const files = testFiles(".");
    for (const prefix of prefixesOf(stages))
      assert.ok(
        files.some((file) => file.startsWith(join(root, "dist", prefix))),
        prefix,
      );
    for (const arg of suites.flatMap((suite) => (suite.kind === "command" ? suite.args : [])))
      assert.ok(!arg.startsWith("dist/") || existsSync(join(root, arg)), arg);
  });

  test("has budgets of at most 40 minutes each and five hours in all, as in the manual", () => {
    const budgets = stages.map(({ minutes }) => minutes);
    assert.ok(Math.max(...budgets) <= 40);
    assert.ok(budgets.reduce((sum, each) => sum + each) <= 300);
    const rows = readFileSync(join(root, "docs", "internals", "qualification.md"), "utf8").match(/^\| `\w+` \| \d+/gm);
    assert.deepEqual(
      [...rows!],
      stages.map(({ name, minutes }) => `| \`${name}\` | ${minutes}`),
    );
  });
});

/** A repository with three stages. Each records its seed, and then runs a script that the test can set. */
class Project {
  readonly root: string;
  readonly scripts: Record<string, string> = { release: 'mkdir "$PROGRAMS"' };
  readonly stages: Stage[];

  constructor(t: TestContext) {
    this.root = temporaryDirOf(t);
    this.commit(".gitignore", ".build");
    this.stages = ["release", "a", "b"].map((name) => ({
      name,
      minutes: 1,
      isSourceOnly: name === "b",
      parts: () => {
        const script = `cd "$0" || exit; echo ${name} $SEED >> .build/runs; ${this.scripts[name] ?? ""}`;
        return [{ name, command: ["sh", "-c", script, this.root] }];
      },
    }));
  }

  commit(path: string, text = ""): void {
    writeFile(join(this.root, path), text);
    commitAll(this.root);
  }

  /** The seeds of the stages that the last call of `qualify` ran. */
  get seeds(): Record<string, string> {
    const lines = readFileSync(join(this.root, ".build", "runs"), "utf8").matchAll(/^(\w+) (\d+)$/gm);
    return Object.fromEntries(Array.from(lines, ([, name, seed]) => [name!, seed!]));
  }

  /** Returns the result, followed by the names of the stages that ran. */
  async qualify(names: readonly string[] = [], retryReason?: string): Promise<string> {
    writeFile(join(this.root, ".build", "runs"), "");
    const hasPassed = await new Qualification(this.root, this.stages, () => {}).run(names, retryReason);
    return [hasPassed ? "passed" : "failed", ...Object.keys(this.seeds)].join(" ");
  }

  assertUnqualified(): void {
    assert.throws(() => requireSummary(this.root), /does not record that these sources have passed/);
  }
}

describe("the driver", () => {
  test("runs single stages, and qualifies the sources only when all have passed", async (t) => {
    const project = new Project(t);
    assert.equal(await project.qualify(["b"]), "passed b");
    project.assertUnqualified();
    assert.equal(await project.qualify(["a"]), "passed release a");
    assert.match(
      requireSummary(project.root),
      new RegExp(`^\\| a \\| passed \\| \\w+ \\| ${project.seeds["a"]} `, "m"),
    );
  });

  test("continues from a copy of the journal, with a new build of the release", async (t) => {
    const [first, second] = [new Project(t), new Project(t)];
    await first.qualify(["release", "b"]);
    const journal = join(".build", "qualify", "journal.json");
    writeFile(join(second.root, journal), readFileSync(join(first.root, journal), "utf8"));
    assert.equal(await second.qualify(), "passed release a");
    requireSummary(second.root);
  });

  test("keeps results after a change to documentation, and takes new seeds after any other", async (t) => {
    const project = new Project(t);
    await project.qualify();
    const { seeds } = project;
    for (const path of ["README.md", "docs/internals/testing.md"]) project.commit(path);
    requireSummary(project.root);
    assert.equal(await project.qualify(), "passed");
    project.commit("docs/examples/a.ts");
    project.assertUnqualified();
    assert.equal(await project.qualify(), "passed release a b");
    assert.notDeepEqual(project.seeds, seeds);
  });

  test("repeats a failed stage only after a fix or with a reason, and with the same seed", async (t) => {
    const project = new Project(t);
    project.scripts["a"] = "exit 1";
    assert.equal(await project.qualify(), "failed release a b");
    const { a } = project.seeds;
    project.commit("fix.ts");
    assert.equal(await project.qualify(), "failed release a b");
    assert.equal(project.seeds["a"], a);
    project.scripts["a"] = "";
    assert.equal(await project.qualify(["a"]), "failed");
    project.assertUnqualified();
    assert.equal(await project.qualify([], "the disk was full"), "passed a");
    assert.deepEqual(project.seeds, { a });
    assert.match(requireSummary(project.root), /^\| a \| failed .*\n\| a \| passed \(repeated: the disk was full\)/m);
  });

  test("stops at an uncommitted change, and resumes the interrupted stage with its seed", async (t) => {
    const project = new Project(t);
    project.scripts["a"] = "touch new.ts";
    await assert.rejects(project.qualify(), /uncommitted changes:\n.*new\.ts/);
    const { a } = project.seeds;
    await assert.rejects(project.qualify(), /uncommitted changes/);
    assert.deepEqual(project.seeds, {});
    rmSync(join(project.root, "new.ts"));
    project.scripts["a"] = "";
    assert.equal(await project.qualify(), "passed a b");
    assert.equal(project.seeds["a"], a);
  });

  test("does not pass a stage without its release or its programs, or an unknown one", async (t) => {
    const project = new Project(t);
    project.scripts["release"] = "exit 1";
    assert.equal(await project.qualify(), "failed release b");
    await assert.rejects(project.qualify(["c"]), /"c" is not one of release, a, b/);
    project.stages.push({ ...project.stages[2]!, name: "c", needs: ["sh", "no-such-program"] });
    await assert.rejects(project.qualify(["c"]), /install these programs first: no-such-program$/);
  });

  test("rejects a retry without a reason, and a corrupt journal", async (t) => {
    const project = new Project(t);
    for (const reason of [" ", "a"]) await assert.rejects(project.qualify([], reason), /--retry needs a reason/);
    for (const text of ["", "[{", "{}", "[null]", '[{"outcome":"other","results":[]}]']) {
      writeFile(join(project.root, ".build", "qualify", "journal.json"), text);
      await assert.rejects(project.qualify(), /journal\.json is corrupt/);
    }
  });

  test("fails a stage in which a test was skipped", async (t) => {
    const project = new Project(t);
    const bin = join(project.root, ".build");
    writeFile(join(bin, "cargo"), '#!/bin/sh\necho "test result: ok. 5 passed; 0 failed; $SKIPPED ignored;"', 0o755);
    for (const [name, expected] of [
      ["0", "passed"],
      ["1", "failed"],
    ] as const) {
      const part = { suite: "cargo test", env: { PATH: bin, SKIPPED: name } };
      project.stages.push({ name, minutes: 1, isSourceOnly: true, parts: () => [part] });
      assert.equal(await project.qualify([name]), expected);
    }
  });
});
