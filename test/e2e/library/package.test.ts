/**
 * Installs the npm packages in a fresh project, and uses them as the docs say: runs every example, type-checks every
 * snippet, and runs the client on each runtime and the test server under each test runner.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before } from "node:test";
import { promisify } from "node:util";
import { build } from "esbuild";
import { startEtcd } from "../../../src/testing/index.js";
import { etcdTest, hangMs, nodeBinDir, nodeVersions, npmEnvironment, npmTools } from "../../support/index.js";
import { extendedTest as test, packageRoot, temporaryDir } from "../../support/index.js";

const project = await temporaryDir();
const inProject = (...path: string[]): string => join(project.path, ...path);
const docs = join(packageRoot, "docs");
const openTelemetry = ["@opentelemetry/api@1.9.0", "@opentelemetry/sdk-trace-base@2.12.2"];
const node24 = join((await nodeBinDir(nodeVersions[2]))!, "node");

async function run(program: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<string> {
  const options = {
    cwd: project.path,
    env: { PATH: process.env["PATH"], HOME: project.path, NO_COLOR: "1", ...env },
    timeout: hangMs,
  };
  const { stdout, stderr } = await promisify(execFile)(program, args, options).catch(
    (error: Error & { stdout: string }) => assert.fail(`${error.message}\n${error.stdout}`),
  );
  return stdout + stderr;
}

before(async () => {
  const script = `import(${JSON.stringify(join(packageRoot, "dist/scripts/release/client-package.js"))})
    .then(({ writeClientPackage }) => writeClientPackage("client-package"))`;
  await run(process.execPath, ["-e", script]);
  await run("npm", ["pack", "--silent", "--ignore-scripts", packageRoot, "./client-package"], npmEnvironment());
  writeFileSync(inProject("package.json"), '{ "type": "module" }');
  const tarballs = readdirSync(project.path).filter((name) => name.endsWith(".tgz"));
  const flags = ["--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"];
  await run(
    "npm",
    ["install", ...flags, ...tarballs.map((name) => `./${name}`), "@types/node@20.19.43", ...openTelemetry],
    npmEnvironment(),
  );
  cpSync(join(docs, "examples"), project.path, { recursive: true });
  cpSync(join(packageRoot, "test/e2e/library/runtime-check.mjs"), inProject("runtime-check.mjs"));
});

after(() => project.remove());

const outputs: Readonly<Record<string, (isEtcd: boolean) => RegExp>> = {
  "service-discovery.ts": () =>
    /^instances: \[10.0.0.1:8080, 10.0.0.2:8080\]\ninstances: \[10.0.0.2:8080\]\ninstances: \[\]\n$/,
  "configuration-reload.ts": () => /^started .* 4\nreloaded .* 8\nkept a pool of 8: poolSize .*\nreloaded .* 16\n$/,
  "leader-election.ts": () => /^(?=[^]*a leads)(?=[^]*b leads)(?=[^]*c leads)(. leads\n){3}$/,
  "fenced-lock.ts": () =>
    /^first: (\w+ accepted(, |\n)){2}second: (\w+ accepted(, |\n)){2}first: (\w+ rejected(, |\n)){2}$/,
  "opentelemetry.ts": () => /name: .etcdserverpb.KV\/Range[^]*code: 0[^]*name: .etcdserverpb.KV\/Put[^]*code: 2/,
  "tenants.ts": (isEtcd) =>
    new RegExp(
      `^a: allowed\nb: allowed\nc: ${isEtcd ? "allowed" : "ResourceExhausted"}\noutside the prefix: PermissionDenied\n$`,
    ),
};

async function runExamples(program: string, isEtcd: boolean): Promise<void> {
  assert.deepEqual(
    Object.keys(outputs).sort(),
    readdirSync(join(docs, "examples")).filter((name) => name.endsWith(".ts")),
  );
  for (const [name, outputOf] of Object.entries(outputs)) {
    await using server = await startEtcd({ program, auth: name === "tenants.ts" });
    assert.match(await run(node24, [name], server.env), outputOf(isEtcd));
    assert.equal(await server.client.count(), 0, `${name} cleans up`);
  }
}

test("every example runs against etcd-ts", () => runExamples(inProject("node_modules/.bin/etcd"), false));
etcdTest("every example runs against etcd", (_, programs) => runExamples(programs.etcd, true));

/** What the snippets use without declaring it. */
const snippetGlobals = `
  declare const connect: typeof import("etcd-ts/client").connect;
  declare const json: typeof import("etcd-ts/client").json;
  declare const startEtcd: typeof import("etcd-ts/testing").startEtcd;
  declare const etcd: import("etcd-ts/client").Client;
  declare const readFileSync: typeof import("node:fs").readFileSync;
  declare const rename: typeof import("node:fs/promises").rename;
  declare const writeFile: typeof import("node:fs/promises").writeFile;
  declare function runScheduler(signal: AbortSignal): Promise<void>;
`;

test("the examples, the snippets in the docs and the declarations pass the type checker", async () => {
  const snippets = [...readFileSync(join(docs, "client-library.md"), "utf8").matchAll(/^```ts\n([^]*?)^```/gm)];
  assert.ok(snippets.length >= 15);
  mkdirSync(inProject("snippets"));
  snippets.forEach(([, code], i) => writeFileSync(inProject("snippets", `${i}.ts`), `${code}export {};\n`));
  writeFileSync(inProject("snippets", "globals.d.ts"), snippetGlobals);
  const commonJs = 'import client = require("etcd-ts-client");\nimport testing = require("etcd-ts/testing");\n';
  const mistake =
    "// @ts-expect-error\nvoid testing.startEtcd().then((s) => s.client.prefix('', client.json<number>()).put('a', ''));\n";
  writeFileSync(inProject("snippets", "required.cts"), commonJs + mistake);
  const compilerOptions = { exactOptionalPropertyTypes: true, noUncheckedIndexedAccess: true, skipLibCheck: false };
  writeFileSync(
    inProject("all.json"),
    JSON.stringify({ extends: "./tsconfig.json", compilerOptions, include: ["*.ts", "snippets"] }),
  );
  const old = await npmTools(["typescript@5.9.3"]);
  for (const modules of [join(packageRoot, "node_modules"), old])
    assert.equal(await run(process.execPath, [join(modules, "typescript/bin/tsc"), "-p", "all.json"]), "");
  writeFileSync(inProject("snippets", "node10.ts"), `import { connect } from "etcd-ts/client";\n${commonJs}${mistake}`);
  const node10 = [
    "--module",
    "commonjs",
    "--moduleResolution",
    "node10",
    "--target",
    "es2022",
    "--strict",
    "--noEmit",
    "--skipLibCheck",
  ];
  assert.equal(await run(process.execPath, [join(old, "typescript/bin/tsc"), ...node10, "snippets/node10.ts"]), "");
});

test("the standalone client runs on Node.js 20 and later, Bun and Deno, and in bundles", async () => {
  const manifest = JSON.parse(readFileSync(inProject("node_modules/etcd-ts-client/package.json"), "utf8")) as object;
  assert.deepEqual(
    Object.keys(manifest).filter((name) => /dependencies|scripts/i.test(name)),
    [],
  );
  await using server = await startEtcd({ tls: true, auth: true });
  writeFileSync(
    inProject("options.json"),
    JSON.stringify({
      ...server.connectOptions,
      endpoints: server.endpoints[0]!.replace("127.0.0.1", "localhost"),
      timeoutMs: hangMs,
    }),
  );
  const isArm = process.arch === "arm64";
  const [bun, deno] = [`@oven/bun-linux-${isArm ? "aarch64" : "x64"}`, `@deno/linux-${process.arch}-glibc`];
  const runtimes = await npmTools([`${bun}@1.5.0`, `${deno}@2.9.6`]);
  const commands = [
    [join(runtimes, bun, "bin", "bun"), "runtime-check.mjs"],
    [join(runtimes, deno, "deno"), "run", "--allow-net", "--allow-read", "runtime-check.mjs"],
  ];
  for (const version of nodeVersions) commands.push([join((await nodeBinDir(version))!, "node"), "runtime-check.mjs"]);
  for (const [format, outfile] of [
    ["esm", inProject("out/bundle.mjs")],
    ["cjs", inProject("out/bundle.cjs")],
  ] as const) {
    await build({
      entryPoints: [inProject("runtime-check.mjs")],
      bundle: true,
      minify: true,
      platform: "node",
      format,
      outfile,
    });
    commands.push([process.execPath, outfile]);
  }
  for (const [program, ...args] of commands)
    assert.equal(
      await run(program!, [...args, "options.json"], { DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" }),
      "ok\n",
      program,
    );
});

test("require() and import load the same module", async () => {
  const script =
    'import("etcd-ts/client").then((m) => console.log(m.EtcdError === require("etcd-ts/client").EtcdError))';
  assert.equal(await run(process.execPath, ["--input-type=commonjs", "-e", script]), "true\n");
});

test("the test server works under node:test, Vitest and Jest", async () => {
  const runners = await npmTools(["vitest@5.1.2", "jest@30.5.2"]);
  symlinkSync(join(runners, "vitest"), inProject("node_modules", "vitest"));
  assert.match(await run(process.execPath, ["--test", "--test-reporter=tap", "node.test.mjs"]), /# pass 3\n# fail 0/);
  const timeouts = [`--testTimeout=${hangMs}`];
  const vitest = [join(runners, ".bin/vitest"), "run", ...timeouts, `--hookTimeout=${hangMs}`, "vitest.test.mjs"];
  assert.match(await run(node24, vitest), /Tests +2 passed/);
  const jest = await run(process.execPath, [join(runners, ".bin/jest"), ...timeouts, "jest.test.cjs"]);
  assert.match(jest, /Tests: +2 passed/);
  assert.doesNotMatch(jest, /did not exit/);
});
