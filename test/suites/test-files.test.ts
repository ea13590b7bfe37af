/**
 * Tests `npm test -- PATH…` in a miniature project that has the real scripts and tsc, and a fake cargo. The tests share
 * the project and run in order.
 */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { addonName, addonPackage, addonPlatform, packageRoot } from "../../src/platform/base/index.js";
import { createTemporaryDir } from "../../src/platform/base/temporary-dir.test-support.js";
import { testFiles } from "./suites.js";

const project = fs.realpathSync(createTemporaryDir());
after(() => fs.rmSync(project, { recursive: true }));

/** Saves a file by renaming, as many editors do. */
function write(path: string, text: string): void {
  const file = join(project, path);
  fs.mkdirSync(dirname(file), { recursive: true });
  fs.writeFileSync(`${file}~`, text, { mode: 0o755 });
  fs.renameSync(`${file}~`, file);
}

function read(path: string): string | undefined {
  return fs.existsSync(join(project, path)) ? fs.readFileSync(join(project, path), "utf8") : undefined;
}

const filesOf = (directory: string): string[] =>
  fs
    .readdirSync(join(packageRoot(), directory), { recursive: true, encoding: "utf8" })
    .map((name) => join(directory, name));

const addonModule = filesOf("src").find((path) => path.endsWith("/addon-file.ts"))!;
const scripts = filesOf("scripts").filter((path) => path.endsWith(".mjs"));
for (const path of [...scripts, addonModule, "test/suites/run-files.ts", "test/suites/tally.ts"])
  write(path, fs.readFileSync(join(packageRoot(), path), "utf8"));

const compilerOptions = { module: "nodenext", rootDir: ".", outDir: "dist", sourceMap: true, noCheck: true };
write("tsconfig.json", JSON.stringify({ compilerOptions: { ...compilerOptions, verbatimModuleSyntax: true } }));
write("package.json", JSON.stringify({ name: "etcd-ts", type: "module", engines: { node: ">=20" }, bin: {} }));
for (const path of ["package-lock.json", "node_modules/.package-lock.json"]) write(path, '{ "packages": {} }');
fs.symlinkSync(join(packageRoot(), "node_modules", "typescript"), join(project, "node_modules", "typescript"));
write("scripts/bundle.ts", "");
write("src/tools/console/browser/tsconfig.json", '{ "compilerOptions": { "noEmit": true } }');
write("src/tools/console/browser/page.ts", "");
write("dist/bundle/bin/etcd.js", "");
write("dist/bundle/compiled-for", process.version);
write("native/Cargo.toml", 'rust-version = "1.89"');
write("native/addon/lib.rs", "first");
write("tools/cc", "#!/bin/sh\n");
write("tools/c++", '#!/bin/sh\nfor output; do :; done; : > "$output"');
write(
  "scripts/lmdb-addon.mjs",
  `export const [lmdbAddonInputs, prepareLmdbAddon] = [() => [], () => []];
  export const lmdbDirectory = () => ${JSON.stringify(join(project, "node_modules", "lmdb"))};`,
);
write("tools/rustc", "#!/bin/sh\necho rustc 1.999.0\n");
// The fake addon consists of the name of the profile and the Rust source.
write(
  "tools/cargo",
  `#!/bin/sh
  [ "$1" = build ] || exit 0
  mkdir -p native/target/$3
  for type in so dylib; do echo "$3 $(cat native/addon/lib.rs)" > native/target/$3/libetcd_addon.$type; done`,
);

const valueModule = (value: number): string => `export const value: number = ${value};`;
const header = 'import { test } from "node:test";';
write("src/a/value.ts", valueModule(1));
write(
  "src/a/value.test.ts",
  `${header} import { value } from "./value.js";
  type Erased = never;
  test("value", () => { if (value !== 1) throw new Error("value is " + value); });
  test("optional", { skip: "no Go" }, () => {});
  test("both tiers", () => { if ("TEST_TIER" in process.env) throw new Error("one tier"); });`,
);
write("src/b/loader.ts", `import { addonFile } from "../../${addonModule.replace(/ts$/, "js")}";`);
write("src/b/loader.test.ts", `${header} import "./loader.js"; test("loads", () => {});`);

const env = { PATH: `${join(project, "tools")}:/usr/bin:/bin`, TEST_TIER: "basic" };

function runScript(name: string, ...args: string[]): { status: number | null; output: string } {
  const options = { cwd: project, env, encoding: "utf8" } as const;
  const { status, stdout, stderr } = spawnSync(process.execPath, [join(project, "scripts", name), ...args], options);
  return { status, output: stderr + stdout };
}

const npmTest = (...args: string[]): ReturnType<typeof runScript> => runScript("test.mjs", ...args);

test("a wrong path is reported before anything is built", () => {
  assert.deepEqual(npmTest("src/typo/value.test.ts"), {
    status: 1,
    output:
      "\nsrc/typo/value.test.ts: no such file or directory\nDid you mean src/a/value.test.ts?\n" +
      "0 passed, 1 failed, 0 skipped\n",
  });
  assert.ok(!fs.existsSync(join(project, ".build")));
});

test("a directory runs both tiers and lists skipped tests, without building an addon that it does not need", () => {
  const { status, output } = npmTest("src/a");
  assert.equal(status, 0, output);
  assert.match(output, /- optional \(skipped: no Go\)\n[^]*\n2 passed, 0 failed, 1 skipped\n$/);
  assert.doesNotMatch(output, /cargo/);
});

test("a run fails if the name pattern selects only skipped tests", () => {
  const { status, output } = npmTest("src/a/value.test.ts", "--test-name-pattern", "optional");
  assert.equal(status, 1);
  assert.match(output, /every selected test was skipped\.\n\n0 passed, 1 failed, 1 skipped\n$/);
  assert.doesNotMatch(output, /compiling/);
});

test("only an edited file is compiled, and the full build repeats even if the edit is reverted", () => {
  const setup = runScript("setup.mjs");
  assert.equal(setup.status, 0, setup.output);
  write("src/a/value.ts", valueModule(2));
  const { status, output } = npmTest("src/a/value.test.ts");
  assert.equal(status, 1);
  assert.match(output, /compiling 1 TypeScript file /);
  assert.match(output, /Error: value is 2\n.*src\/a\/value\.test\.ts:3:/, "the stack trace refers to the source");
  write("src/a/value.ts", valueModule(1));
  assert.match(runScript("setup.mjs").output, /compiling TypeScript \(tsc\)/);
  assert.match(read("dist/src/a/value.js")!, /value = 1/);
});

test("a development addon never takes the place of the release addon, which is reused while it is current", () => {
  const addons = (): unknown => [
    read(`native/addon/${addonName}.${addonPlatform()}.node`),
    read(`node_modules/${addonPackage(addonPlatform())}/index.node`),
  ];
  write("native/addon/lib.rs", "second");
  assert.equal(npmTest("src/b").status, 0);
  assert.deepEqual(addons(), [undefined, "quick second\n"]);

  write("native/addon/lib.rs", "first");
  assert.doesNotMatch(npmTest("src/b").output, /cargo|development/);
  assert.deepEqual(addons(), ["release first\n", "quick second\n"]);

  write("native/addon/lib.rs", "second");
  assert.equal(runScript("setup.mjs").status, 0);
  assert.deepEqual(addons(), ["release second\n", undefined]);
});

test("watch mode survives a syntax error, and an edit cancels a hung test", async (t) => {
  write("src/c/watched.test.ts", "const = ;");
  const args = [join(project, "scripts", "test.mjs"), "--watch", "src/c"];
  const child = spawn(process.execPath, args, { cwd: project, env, stdio: ["ignore", "pipe", "ignore"] });
  t.after(() => child.kill());
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const waitForLine = async (pattern: RegExp): Promise<void> => {
    for (let line = await lines.next(); !line.done; line = await lines.next()) if (pattern.test(line.value)) return;
    assert.fail(`the output ended before ${pattern}`);
  };
  await waitForLine(/^watch: waiting/);
  write("src/c/watched.test.ts", 'console.log("hanging"); setInterval(() => {}, 1000);');
  await waitForLine(/^hanging$/);
  write("src/c/watched.test.ts", `${header} test("fixed", () => {});`);
  await waitForLine(/^1 passed, 0 failed, 0 skipped$/);
  child.kill();
  await once(child, "close");
});

test("this repository's tests get the build that they need", async () => {
  const script = pathToFileURL(join(packageRoot(), "scripts", "quick-build.mjs")).href;
  const { buildLevelOf } = (await import(script)) as { buildLevelOf: (files: readonly string[]) => string };
  const files = testFiles(".");
  for (const [name, level] of [
    ["raft/raft-log", "modules"],
    ["mailbox", "addon"],
    ["apply-worker", "addon"],
    ["test/tidy", "commands"],
    ["e2e/backup", "commands"],
    ["release/npm-packages", "release"],
    ["e2e/install", "release"],
    ["e2e/gateway-streams-node", "release"],
  ])
    assert.equal(buildLevelOf([files.find((file) => file.endsWith(`/${name}.test.js`))!]), level, name);
});
