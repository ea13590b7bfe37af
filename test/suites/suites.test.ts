/** Tests the suite runner: it must count correctly and detect every kind of failure. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { packageRoot } from "../../src/platform/base/index.js";
import { temporaryDirOf, until } from "../support/index.js";
import { chosenSuites, closingLine, unassignedFiles, resultLine } from "./run.js";
import { runSuite, type SuiteResult, type Write } from "./run-suite.js";
import { runConcurrently, runFilesConcurrently } from "./scheduler.js";
import { allSuites, testFiles, type Suite } from "./suites.js";
import { addCargoLine, outcomeOf, type TestEvent } from "./tally.js";
import {
  extendedFiles,
  isMixed,
  bundledNodeFiles,
  longExtendedFiles,
  longFiles,
  needsLong,
  runsOnBundledNode,
} from "./tiers.js";

const suites = allSuites();
const support = new URL("../support/index.js", import.meta.url).href;
const directory = temporaryDirOf({ after });
const common = { name: "x", quick: true, tier: null, after: [] };
const ignore = (): void => {};

interface RunOptions {
  readonly stallSeconds?: number;
  readonly isByDirectory?: boolean;
  readonly isRetried?: boolean;
  readonly tier?: Suite["tier"];
  readonly write?: Write;
  readonly onFailure?: () => void;
}

/** Runs a suite of files with these contents. */
function runFiles(
  texts: readonly string[],
  { stallSeconds, write = ignore, onFailure = () => {}, ...options }: RunOptions,
): Promise<SuiteResult> {
  const files = texts.map((text) => {
    const file = join(directory, `${Math.random()}.test.mjs`);
    writeFileSync(file, `import { beforeEach, test } from "node:test";\n${text}`);
    return file;
  });
  return runSuite({ ...common, kind: "node", concurrency: 1, isByDirectory: false, ...options, files }, write, {
    stallSeconds,
    onFailure,
  });
}

describe("the table", () => {
  test("has dependencies only on suites that exist", () => {
    const names = new Set(suites.map(({ name }) => name));
    for (const { name, after } of suites) for (const other of after) assert.ok(names.has(other), `${name}: ${other}`);
  });

  test("lists every test file exactly once, apart from the run on the bundled Node.js", () => {
    assert.deepEqual(unassignedFiles(suites, testFiles(".")), []);
    const files = suites.flatMap((suite) =>
      suite.kind === "node" && suite.usesBundledNode !== true ? suite.files : [],
    );
    assert.equal(new Set(files).size, files.length);
    assert.equal(new Set(suites.map((suite) => suite.name)).size, suites.length);
  });

  test("retries no deterministic suite", () => {
    const retried = suites.filter((suite) => suite.kind === "node" && suite.isRetried === true);
    assert.deepEqual(
      retried.map(({ name }) => name),
      ["e2e", "conformance", "gateway", "bundled-node"],
    );
  });

  test("detects a file that belongs to no suite", () => {
    assert.deepEqual(unassignedFiles(suites, ["/x/lost.test.js"]), ["/x/lost.test.js"]);
  });

  test("starts the suite `alone` after all others", () => {
    const others = suites.map(({ name }) => name).filter((name) => name !== "alone");
    assert.deepEqual(new Set(suites.find(({ name }) => name === "alone")!.after), new Set(others));
  });

  test("selects suites by name, by tier or with --quick", () => {
    const names = (...args: string[]): string[] | undefined => chosenSuites(suites, args)?.map((suite) => suite.name);
    const tiers = (...args: string[]): unknown => chosenSuites(suites, args)?.map((suite) => suite.tier);
    assert.deepEqual(names("unit", "tidy"), ["tidy", "unit"]);
    assert.deepEqual(
      names("--quick"),
      suites.filter((suite) => suite.quick).map((suite) => suite.name),
    );
    assert.deepEqual(
      [tiers("e2e"), tiers("--basic", "e2e"), tiers("--extended", "e2e")],
      [[null], ["basic"], ["extended"]],
    );
    for (const name of ["etcd", "programs", "release"])
      assert.ok(!names()!.includes(name) && names("--extended")!.includes(name));
    assert.equal(names("nope"), undefined);
    assert.equal(names("--nope"), undefined);
  });
});

describe("the tiers", () => {
  const filesOf = (args: string[]): string[] =>
    chosenSuites(suites, args)!.flatMap((suite) => (suite.kind === "node" ? suite.files : []));

  test("together run every suite and every file, and only mixed files and those for the bundled Node.js are in both", () => {
    const both = [...chosenSuites(suites, [])!, ...chosenSuites(suites, ["--extended"])!];
    assert.deepEqual(new Set(both.map(({ name }) => name)), new Set(suites.map(({ name }) => name)));
    assert.deepEqual(
      unassignedFiles(both, testFiles(".")),
      testFiles(".").filter((file) => needsLong("basic", file)),
    );
    const basic = new Set(filesOf([]));
    for (const file of filesOf(["--extended"]))
      assert.ok(!basic.has(file) || isMixed(file) || runsOnBundledNode(file), file);
  });

  test("the extended tier runs each cluster and lifecycle file once, in full, on the bundled Node.js", () => {
    const owners = chosenSuites(suites, ["--extended"])!.filter(
      (suite) => suite.kind === "node" && suite.files.some(runsOnBundledNode),
    );
    assert.deepEqual(
      owners.map(({ name, tier }) => [name, tier]),
      [["bundled-node", null]],
    );
  });

  test("every listed file exists", () => {
    for (const name of bundledNodeFiles)
      assert.ok(
        [name, `${name}.test.ts`].some((path) => existsSync(join(packageRoot(), path))),
        name,
      );
    for (const name of [...extendedFiles, ...longFiles, ...longExtendedFiles])
      assert.ok(existsSync(join(packageRoot(), `${name}.test.ts`)), name);
  });

  test("a mixed file does not import node:test's `test`, which would run in both tiers", () => {
    for (const file of testFiles(".").filter(isMixed))
      assert.doesNotMatch(readFileSync(file, "utf8"), /^import \{[^}]*\b(test|it)\b[^}]*\} from "node:test"/m, file);
  });

  test("a file that is in both tiers runs only the tests of the current one", async () => {
    const text = `import * as tiers from ${JSON.stringify(support)};
      tiers.test("a", () => {}); tiers.extendedTest("b", () => {}); tiers.extendedTest("c", {}, () => {});`;
    for (const [tier, passed] of [
      ["basic", 1],
      ["extended", 2],
      [null, 3],
    ] as const)
      assert.deepEqual((await runFiles([text], { tier })).counts, { passed, failed: 0, skipped: 0 });
  });

  test("a test that a helper registers counts once", async () => {
    const text = `import { testWithBoth } from ${JSON.stringify(support)}; testWithBoth("a", async () => {});`;
    assert.deepEqual((await runFiles([text], { tier: "basic" })).counts, { passed: 1, failed: 0, skipped: 0 });
  });

  test("a basic test that needs an external program fails", async () => {
    const text = `import * as support from ${JSON.stringify(support)};
      test("etcd", () => support.etcdBinaries());
      test("Go", () => support.alertsProgram());
      test("Python", () => support.pythonWith([]));
      test("Node", () => support.nodeBinDir("20.19.0"));
      test("strace", { skip: !support.hasStrace }, () => new support.TracedMember());`;
    let output = "";
    const { counts } = await runFiles([text], { tier: "basic", write: (more) => void (output += more) });
    assert.deepEqual(counts, { passed: 0, failed: 5, skipped: 0 });
    assert.equal(new Set(output.match(/npm test must not need [^:]+/g)).size, 5);
  });

  test("missing Go or a failed mount is a reason to skip, except in CI", async () => {
    for (const [ci, counts] of [
      ["", { passed: 0, failed: 0, skipped: 5 }],
      ["true", { passed: 0, failed: 5, skipped: 0 }],
    ] as const) {
      const text = `import * as support from ${JSON.stringify(support)};
        Object.assign(process.env, ${JSON.stringify({ CI: ci, PATH: "", XDG_CACHE_HOME: directory })});
        support.etcdTest("etcd", async () => {});
        test("etcd 3.4", async (t) => t.skip((await support.etcdRelease("3.4.16")).reason));
        test("tmpfs", (t) => t.skip(support.SmallDisk.mount("missing", 1)));
        test("ext4", (t) => t.skip(support.FreezableDisk.mount("missing", "missing/image", 1)));
        test("Go", async (t) => (await support.alertsProgram()) ?? t.skip());`;
      assert.deepEqual((await runFiles([text], { tier: "extended" })).counts, counts);
    }
  });

  test("CI runs the second tier after a failure of the first, and adds up their counts", () => {
    const npm = join(directory, "npm");
    const basic = "echo '✖ wrong sum'; echo '3 passed, 1 failed, 0 skipped'; exit 1";
    writeFileSync(npm, `#!/bin/sh\nif [ "$1" = test ]; then ${basic}; fi\necho '4 passed, 0 failed, 2 skipped'\n`, {
      mode: 0o755,
    });
    const env = { PATH: `${directory}:${process.env["PATH"]}` };
    const { status, stdout } = spawnSync(join(packageRoot(), ".ci", "run"), { env, encoding: "utf8" });
    assert.deepEqual([status, stdout.trimEnd().split("\n").at(-1)], [1, "7 passed, 1 failed, 2 skipped"]);
    assert.match(stdout, /^4 passed.*\n✖ wrong sum$/m, "the failure is repeated at the end");
  });
});

describe("counting", () => {
  const event = (more: Partial<TestEvent>): TestEvent => ({ name: "a", file: "/a.test.js", details: {}, ...more });
  const failure = (failureType: string): TestEvent => event({ details: { error: { failureType } } });

  test("a test is counted once, however it is nested", () => {
    assert.equal(outcomeOf("pass", event({})), "passed");
    assert.equal(outcomeOf("fail", failure("testCodeFailure")), "failed");
    assert.equal(outcomeOf("fail", failure("subtestsFailed")), "uncounted");
    assert.equal(outcomeOf("pass", event({ details: { type: "suite" } })), "uncounted");
    assert.equal(
      outcomeOf("fail", event({ details: { type: "suite", error: { failureType: "hookFailed" } } })),
      "failed",
    );
  });

  test("skipped and todo tests count as skipped", () => {
    assert.equal(outcomeOf("pass", event({ skip: "why" })), "skipped");
    assert.equal(outcomeOf("pass", event({ skip: true })), "skipped");
    assert.equal(outcomeOf("fail", event({ todo: true })), "skipped");
    assert.equal(outcomeOf("pass", event({ skip: false })), "passed");
  });

  test("a file that crashed or contains no tests is a failure", () => {
    assert.equal(outcomeOf("pass", event({ name: "/a.test.js" })), "failed");
    assert.equal(outcomeOf("fail", event({ name: "/a.test.js" })), "failed");
  });

  test("cargo's result lines are added up", () => {
    const counts = { passed: 0, failed: 0, skipped: 0 };
    for (const line of [
      "test result: ok. 12 passed; 0 failed; 3 ignored; 0 measured; 0 filtered out; finished in 0.00s",
      "test wal::x ... ok",
      "test result: FAILED. 4 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.00s",
    ]) {
      addCargoLine(counts, line);
    }
    assert.deepEqual(counts, { passed: 16, failed: 1, skipped: 3 });
  });

  test("the summary lines and the closing line are formatted", () => {
    const result = (passed: number, failed: number): SuiteResult => {
      return {
        name: "x",
        counts: { passed, failed, skipped: 2 },
        retries: 1,
        seconds: 1.23,
        cpuSeconds: 4.56,
        problem: undefined,
      };
    };
    assert.equal(closingLine([result(3, 0), result(4, 1)]), "7 passed, 1 failed, 4 skipped");
    assert.equal(closingLine([]), "0 passed, 0 failed, 0 skipped");
    assert.match(resultLine(result(3, 0)), /^ok {3}x +3 passed, 0 failed, 2 skipped, 1 retried, 1.2 s, CPU 4.6 s$/);
    assert.match(resultLine({ ...result(3, 1), problem: "late" }), /^FAIL x +3 passed, 1 failed, .*: late$/);
  });
});

test("suites start in order, up to the concurrency limit, after their dependencies", async () => {
  const suite = (name: string, ...after: string[]): Suite => ({
    ...common,
    kind: "command",
    command: "",
    args: [],
    name,
    after,
  });
  const finishers = new Map<string, () => void>();
  const started: string[] = [];
  const run = async ({ name }: Suite): Promise<SuiteResult> => {
    started.push(name);
    await new Promise<void>((resolve) => finishers.set(name, resolve));
    return {
      name,
      counts: { passed: 1, failed: 0, skipped: 0 },
      retries: 0,
      seconds: 0,
      cpuSeconds: 0,
      problem: undefined,
    };
  };
  const finish = async (name: string): Promise<string> => {
    finishers.get(name)!();
    await new Promise((resolve) => setImmediate(resolve));
    return started.splice(0).join();
  };
  const all = [suite("a"), suite("b", "a"), suite("c", "not selected"), suite("d", "b")];
  const results = runConcurrently(all, 2, run);
  assert.equal(started.splice(0).join(), "a,c");
  assert.equal(await finish("c"), "");
  assert.equal(await finish("a"), "b");
  assert.equal(await finish("b"), "d");
  await finish("d");
  assert.deepEqual(
    (await results).map(({ name }) => name),
    ["a", "b", "c", "d"],
  );
  await assert.rejects(
    runConcurrently([suite("a", "b"), suite("b", "a")], 2, run),
    /circular dependency between suites: a,b/,
  );
});

test("idle CPU time starts additional files, one per sample, up to twice the concurrency", async () => {
  const finishers = new Map<string, () => void>();
  const run = (file: string): Promise<void> => new Promise((resolve) => finishers.set(file, resolve));
  let endSample = (_isIdle: boolean): void => {};
  const sample = (): Promise<boolean> => new Promise((resolve) => (endSample = resolve));
  const startedAfter = async (event: () => void): Promise<string> => {
    event();
    await new Promise((resolve) => setImmediate(resolve));
    return [...finishers.keys()].join("");
  };
  let isDone = false;
  void runFilesConcurrently(["a", "b", "c", "d", "e", "f"], 2, run, sample).then(() => (isDone = true));
  assert.equal(await startedAfter(() => endSample(false)), "ab");
  assert.equal(await startedAfter(() => endSample(true)), "abc");
  assert.equal(await startedAfter(() => endSample(true)), "abcd");
  assert.equal(await startedAfter(() => endSample(true)), "abcd");
  assert.equal(await startedAfter(finishers.get("c")!), "abcd", "an additional file is not replaced without a sample");
  assert.equal(await startedAfter(() => endSample(true)), "abcde");
  assert.equal(await startedAfter(finishers.get("a")!), "abcdef");
  await startedAfter(() => endSample(true));
  for (const file of ["b", "d", "f"]) await startedAfter(finishers.get(file)!);
  assert.equal(isDone, false);
  await startedAfter(finishers.get("e")!);
  assert.equal(isDone, true);
});

/** Returns whether the process has exited. A zombie that has not been reaped yet counts as exited. */
function hasExited(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return process.platform === "linux" && readFileSync(`/proc/${pid}/stat`, "utf8").includes(") Z ");
  } catch {
    return true;
  }
}

describe("running", () => {
  const run = (text: string): Promise<SuiteResult> => runFiles([text], {});
  const command = (script: string): Suite => {
    return { ...common, kind: "command", command: "/bin/sh", args: ["-c", script] };
  };

  test("node:test counts include subtests and skipped tests", async () => {
    const { counts, problem } = await run(
      'test("a", () => {}); test("b", async (t) => { await t.test("c", () => {}); }); test("d", { skip: true }, () => {});',
    );
    assert.deepEqual(counts, { passed: 3, failed: 0, skipped: 1 });
    assert.equal(problem, undefined);
  });

  test("a skipped suite is counted, and listed with its reason", async () => {
    const text = 'import { describe } from "node:test"; describe("a", { skip: "no disk" }, () => test("b", () => {}));';
    let output = "";
    const { counts } = await runFiles([text], { write: (more) => void (output += more) });
    assert.deepEqual(counts, { passed: 0, failed: 0, skipped: 1 });
    assert.match(output, /skipped: a .*: no disk/);
  });

  test("a failing test, a crash, a file without tests and an early exit are failures", async () => {
    assert.deepEqual((await run('test("a", () => { throw new Error("on purpose"); });')).counts.failed, 1);
    assert.ok((await run('throw new Error("on purpose");')).counts.failed > 0);
    assert.ok((await run("")).counts.failed > 0);
    assert.ok((await run('test("a", () => {}); test("b", () => process.exit(3));')).counts.failed > 0);
  });

  /** Runs a passing test, and one test per statement. The statements run only in the first attempt. */
  const runFlaky = async (statements: readonly string[], isRetried = true): Promise<string> => {
    const flag = JSON.stringify(join(directory, String(Math.random())));
    const text = `import assert from "node:assert"; import { existsSync, writeFileSync } from "node:fs";
      const isFirstRun = !existsSync(${flag});
      writeFileSync(${flag}, "");
      test("stable", () => {});
      ${statements.map((statement, i) => `test("${i}", async () => { if (isFirstRun) { ${statement} } });`).join("")}`;
    const { counts, retries } = await runFiles([text], { isRetried });
    return `${counts.passed} passed, ${counts.failed} failed, ${retries} retried`;
  };
  const late = 'throw new Error("timed out");';

  test("an exceeded time limit is retried and counted, except in a deterministic suite", async () => {
    assert.equal(await runFlaky([late]), "2 passed, 0 failed, 1 retried");
    assert.equal(await runFlaky([late], false), "1 passed, 1 failed, 0 retried");
  });

  test("a wrong result is never retried", async () => {
    assert.equal(await runFlaky(['assert.fail("a put that timed out is lost");']), "1 passed, 1 failed, 0 retried");
    assert.equal(await runFlaky([late, "assert.equal(1, 2);"]), "1 passed, 2 failed, 0 retried");
  });

  test("a timeout after the crash of a member is not retried", async () => {
    const crash = `const { Member } = await import(${JSON.stringify(support)});
      await Member.launchBare({ command: ["sh", "-c", "exit 2"] }, []).exited;`;
    assert.equal(await runFlaky([crash + late]), "1 passed, 1 failed, 0 retried");
  });

  test("files that share a process have their own hooks, and fail independently", async () => {
    const good = `let ran = 0; beforeEach(() => void ran++);
      test("a", () => {}); test("b", () => { if (ran !== 2) throw new Error(String(ran)); });`;
    const isByDirectory = true;
    assert.deepEqual((await runFiles([good, good], { isByDirectory })).counts, { passed: 4, failed: 0, skipped: 0 });
    const fails = 'test("c", () => { throw new Error("on purpose"); });';
    for (const bad of [fails, "", 'throw new Error("on purpose");'])
      assert.deepEqual((await runFiles([good, bad], { isByDirectory })).counts, { passed: 2, failed: 1, skipped: 0 });
    assert.ok((await runFiles([good, 'test("c", () => process.exit(3));'], { isByDirectory })).counts.failed > 0);
  });

  test("files that mock timers do not share a process", async () => {
    const text = `test("a", (t) => {
      t.mock.timers.enable({ apis: ["setTimeout"] });
      if (globalThis.hasMocked) throw new Error("shared");
      globalThis.hasMocked = true;
    });`;
    const { counts } = await runFiles([text, text], { isByDirectory: true });
    assert.deepEqual(counts, { passed: 2, failed: 0, skipped: 0 });
  });

  test("a hung file and its child processes are killed, and the other files still run", async () => {
    const pidFile = join(directory, "pid");
    const text = `import { spawn } from "node:child_process"; import { writeFileSync } from "node:fs";
      test("a", async () => {
        writeFileSync(${JSON.stringify(pidFile)}, String(spawn("sleep", ["1000"]).pid));
        await new Promise((resolve) => setTimeout(resolve, 1_000_000));
      });`;
    const runWith = (stallSeconds: number): Promise<SuiteResult> =>
      runFiles([text, 'test("b", () => {});'], { stallSeconds });
    let stallSeconds = 2;
    let { counts } = await runWith(stallSeconds);
    // On a slow machine a file may not have started within the limit.
    while ((!existsSync(pidFile) || counts.passed === 0) && stallSeconds < 50)
      ({ counts } = await runWith((stallSeconds *= 5)));
    assert.deepEqual(counts, { passed: 1, failed: 1, skipped: 0 });
    const pid = Number(readFileSync(pidFile, "utf8"));
    await until(() => hasExited(pid), "the exit of the process that the test started");
  });

  test("a failure is reported while the suite is still running", async () => {
    const marker = join(directory, "failure-reported");
    const waiting = `import { existsSync } from "node:fs"; import { until } from ${JSON.stringify(support)};
      test("b", () => until(() => existsSync(${JSON.stringify(marker)}), "the report"));`;
    const failing = 'test("a", () => { throw new Error("wrong"); });';
    const { counts } = await runFiles([failing, waiting], { onFailure: () => writeFileSync(marker, "") });
    assert.deepEqual(counts, { passed: 1, failed: 1, skipped: 0 });
  });

  test("a silent command is killed", async () => {
    const { counts, problem } = await runSuite(command("sleep 1000"), ignore, { stallSeconds: 0.1 });
    assert.deepEqual([counts.failed, problem], [1, "killed because it made no progress"]);
  });

  test("a suite that makes progress runs for longer than the limit", async () => {
    const script = "for i in $(seq 60); do echo .; sleep 0.1; done";
    assert.equal((await runSuite(command(script), ignore, { stallSeconds: 5 })).problem, undefined);
  });

  test("a suite's output is forwarded", async () => {
    let printed = "";
    await runSuite(command("echo out; echo err >&2"), (text) => void (printed += text));
    assert.deepEqual(printed.split("\n").toSorted(), ["", "err", "out"]);
  });

  test("a suite without files fails", async () => {
    const { counts, problem } = await runSuite(
      { ...common, kind: "node", concurrency: 1, isByDirectory: false, files: [] },
      ignore,
    );
    assert.equal(counts.failed, 1);
    assert.equal(problem, "ran no tests");
  });

  test("a command passes or fails as a whole", async () => {
    assert.deepEqual((await runSuite(command("exit 0"), ignore)).counts, { passed: 1, failed: 0, skipped: 0 });
    const failed = await runSuite(command("exit 7"), ignore);
    assert.deepEqual(failed.counts, { passed: 0, failed: 1, skipped: 0 });
    assert.equal(failed.problem, "exited with 7");
    const nope = { ...common, kind: "command", command: join(packageRoot(), "nope"), args: [] } as const;
    const missing = await runSuite(nope, ignore);
    assert.equal(missing.counts.failed, 1);
  });
});
