/** Tests scripts/setup.mjs: its prerequisite checks, their messages, and the commands that it writes. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { after, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { packageRoot } from "../../src/platform/base/index.js";
import { temporaryDirOf } from "../../src/platform/base/temporary-dir.test-support.js";

/** The exports of setup.mjs, which has no type declarations. */
interface Setup {
  readonly isAtLeast: (found: string, needed: string) => boolean;
  readonly isInstalled: (directory: string) => boolean;
  readonly commandText: (name: string, node?: string) => string;
  readonly missingGlibc: (found?: string) => string | undefined;
}

const script = pathToFileURL(join(packageRoot(), "scripts", "setup.mjs")).href;
const { isAtLeast, isInstalled, commandText, missingGlibc } = (await import(script)) as Setup;
const directory = temporaryDirOf({ after });

function write(path: string, content: string): string {
  const file = join(directory, path);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, content);
  chmodSync(file, 0o755);
  return file;
}

test("versions are compared part by part", () => {
  for (const [found, needed] of [
    ["20.19.0", "20.19"],
    ["20.20.2", "20.19"],
    ["22.1.0", "20.19"],
    ["1.100.0", "1.89"],
  ] as const) {
    assert.ok(isAtLeast(found, needed), `${found} ${needed}`);
  }
  for (const [found, needed] of [
    ["20.18.3", "20.19"],
    ["18.20.0", "20.19"],
    ["1.9.0", "1.89"],
  ] as const) {
    assert.ok(!isAtLeast(found, needed), `${found} ${needed}`);
  }
});

describe("packages", () => {
  const foreign = process.platform === "linux" ? "darwin" : "linux";
  const wanted = {
    "": {},
    "node_modules/a": { version: "1.0.0" },
    "node_modules/other": { version: "1.0.0", optional: true, os: [foreign] },
  };
  const isSatisfied = (installed: object, lock: object = wanted): boolean => {
    write("package-lock.json", JSON.stringify({ packages: lock }));
    write("node_modules/.package-lock.json", JSON.stringify({ packages: installed }));
    write("node_modules/a/package.json", "{}");
    return isInstalled(directory);
  };

  test("count as installed if npm's hidden lock file matches package-lock.json", () => {
    assert.ok(isSatisfied({ "node_modules/a": { version: "1.0.0" } }));
    assert.ok(!isSatisfied({}));
    assert.ok(!isSatisfied({ "node_modules/a": { version: "1.0.1" } }));
    assert.ok(
      !isSatisfied({ "node_modules/a": { version: "1.0.0" } }, { ...wanted, "node_modules/b": { version: "1.0.0" } }),
    );
  });

  test("for other platforms are not required, but deleted ones are detected", () => {
    const forHost = { ...wanted, "node_modules/c": { version: "1.0.0", optional: true, os: [process.platform] } };
    assert.ok(!isSatisfied({ "node_modules/a": { version: "1.0.0" } }, forHost));
    assert.ok(isSatisfied({ "node_modules/a": { version: "1.0.0" } }));
    rmSync(join(directory, "node_modules/a"), { recursive: true });
    assert.ok(!isInstalled(directory));
  });
});

describe("a fresh clone", () => {
  /** Runs the setup, with no tools in the PATH, in a clone that requires this version of Node.js. */
  const setUp = (node: string): { status: number | null; stderr: string } => {
    const clone = `clone-${node}`;
    write(`${clone}/package.json`, JSON.stringify({ engines: { node: `>=${node}` } }));
    write(`${clone}/package-lock.json`, JSON.stringify({ packages: { "node_modules/a": { version: "1.0.0" } } }));
    write(`${clone}/tsconfig.json`, "{}");
    write(`${clone}/native/Cargo.toml`, 'rust-version = "1.89"');
    const copy = write(`${clone}/scripts/setup.mjs`, readFileSync(new URL(script), "utf8"));
    const nothing = join(directory, "nothing");
    return spawnSync(process.execPath, [copy], { env: { PATH: nothing, CARGO_HOME: nothing }, encoding: "utf8" });
  };

  test("reports the required version of Node.js, and where to get it, if this one is too old", () => {
    const { status, stderr } = setUp("999.1");
    assert.equal(status, 1);
    const found = process.versions.node;
    assert.ok(
      stderr.startsWith(`\nNode.js 999.1 or newer is needed, but this is ${found} (${process.execPath}). `),
      stderr,
    );
    assert.match(stderr, /https:\/\/nodejs\.org .*run the command again\.\n$/);
    assert.ok(!existsSync(join(directory, "clone-999.1", ".build")), "no step was started");
  });

  test("reports every missing prerequisite and its fix before it starts", () => {
    const { status, stderr } = setUp("20.19");
    assert.equal(status, 1);
    const [npm, rust, compiler, ...more] = stderr.trim().split("\n\n");
    assert.match(npm!, /^npm is needed to install packages, .* https:\/\/nodejs\.org; .*run the command again\.$/);
    assert.match(
      rust!,
      /^Rust 1\.89 or newer \(rustc and cargo\) is needed .*https:\/\/rustup\.rs .*the command again\.$/,
    );
    assert.match(compiler!, /^C and C\+\+ compilers .* are needed .*apt install g\+\+/);
    assert.deepEqual(more, []);
    assert.ok(!existsSync(join(directory, "clone-20.19", ".build")), "no step was started");
  });
});

test("a glibc that is too old is reported, and a recent one is accepted", () => {
  assert.match(missingGlibc("2.31") ?? "", /^glibc 2\.34 or newer is needed, but this system has 2\.31\. Debian 12, /);
  assert.equal(missingGlibc("2.36"), undefined);
  assert.equal(missingGlibc(), undefined);
});

describe("tools", () => {
  /** Returns the message of a prerequisite check when the PATH contains only these tools. */
  const missing = (check: "missingRust" | "missingCompiler", tools: Readonly<Record<string, string>>): string => {
    const path = join(directory, `tools-${Object.values(tools).join()}`.replaceAll(/[^\w.-]/g, "_"));
    for (const [name, text] of Object.entries(tools)) write(`${basename(path)}/${name}`, `#!/bin/sh\n${text}\n`);
    const code = `console.log((await import(${JSON.stringify(script)})).${check}() ?? "nothing")`;
    const args = ["--input-type=module", "-e", code];
    return spawnSync(process.execPath, args, { env: { PATH: path }, encoding: "utf8" }).stdout;
  };
  const rust = (version: string) => ({ cargo: `echo "cargo ${version}"`, rustc: `echo "rustc ${version} (x)"` });

  test("a missing or outdated Rust toolchain is reported with its fix", () => {
    assert.match(missing("missingRust", {}), /Rust 1\.\d+ or newer \(rustc and cargo\) is needed .*rustup\.rs/);
    assert.match(
      missing("missingRust", rust("1.70.0")),
      /Rust 1\.\d+ or newer is needed, but this is rustc 1\.70\.0 .*rustup update/,
    );
    assert.equal(missing("missingRust", rust("1.999.0")), "nothing\n");
  });

  test("a compiler that is missing or cannot link is reported", () => {
    for (const tools of [{}, { cc: "exit 0" }, { cc: "echo 'cannot find crt1.o' >&2; exit 1", "c++": "exit 0" }]) {
      assert.match(missing("missingCompiler", tools), /^C and C\+\+ compilers .* are needed/);
    }
    assert.equal(missing("missingCompiler", { cc: "exit 0", "c++": "exit 0" }), "nothing\n");
  });
});

describe("a command", () => {
  write("package.json", '{ "type": "commonjs" }');
  const run = (text: string, env: NodeJS.ProcessEnv): ReturnType<typeof spawnSync> =>
    spawnSync(write("dist/bin/hello", text), ["a b", "c"], { cwd: tmpdir(), env, encoding: "utf8" });
  write("dist/bundle/bin/hello.js", "console.log(`hello ${process.argv.slice(2).join(',')}`);");

  test("uses the Node.js in the PATH, and falls back to the one that built it", () => {
    const path = dirname(process.execPath);
    assert.equal(run(commandText("hello"), { PATH: `${path}:/bin:/usr/bin` }).stdout, "hello a b,c\n");
    assert.equal(run(commandText("hello", process.execPath), { PATH: "/nope" }).stdout, "hello a b,c\n");
    assert.equal(run(commandText("hello", process.execPath), {}).stdout, "hello a b,c\n");
  });

  test("reports that Node.js is missing", () => {
    const { status, stderr } = run(commandText("hello", "/nope/node"), { PATH: join(directory, "nothing") });
    assert.equal(status, 1);
    assert.equal(stderr, "hello: Node.js is needed (https://nodejs.org)\n");
  });

  /** Returns the environment that a command passes to Node.js, as printed by a shell script that replaces it. */
  const environmentOf = (name: string, env: NodeJS.ProcessEnv, ...wrapper: string[]): string => {
    write("fake/node", `#!/bin/sh\nexport -p\ngrep SigIgn /proc/self/status\n`);
    const command = [...wrapper, write(`dist/bin/${name}`, commandText(name)), "--name", "a b"];
    const path = `${join(directory, "fake")}:/bin:/usr/bin`;
    const { status, stdout, stderr } = spawnSync("env", command, { env: { ...env, PATH: path }, encoding: "utf8" });
    assert.equal(status, 0, stderr);
    return stdout;
  };

  const serverEnvironment = (env: NodeJS.ProcessEnv, ...wrapper: string[]): string =>
    environmentOf("etcd", env, ...wrapper);

  test("hides the variables that Node.js and packages read, and no others", () => {
    const foreign = { NODE_OPTIONS: "--inspect", NODE_V8_COVERAGE: "/x", UV_THREADPOOL_SIZE: "1", OPENSSL_CONF: "/x" };
    const more = { LIBC: "musl", npm_config_arch: "x", NODE_EXTRA_CA_CERTS: "a\nb = 'c' *" };
    const kept = { ETCD_NAME: "NODE_X=1 * 'q'", TZ: "Asia/Kolkata", MALLOC_ARENA_MAX: "7" };
    assert.match(
      serverEnvironment({}),
      /^export UWS_HTTP_MAX_HEADERS_SIZE=.?2097152/m,
      "a token may be longer than 4 KiB",
    );
    for (const command of ["etcd", "etcdctl", "etcdutl"]) {
      const text = environmentOf(command, { ...foreign, ...more, ...kept });
      for (const name of Object.keys({ ...foreign, ...more })) {
        assert.doesNotMatch(text, new RegExp(`^export ${name}=`, "m"));
        assert.match(text, new RegExp(`^export CALLERS_${name}=.`, "m"), "etcdctl restores it for its child processes");
      }
      assert.doesNotMatch(text, /CALLERS_NODE_X=/);
      for (const part of ["ETCD_NAME=", "NODE_X=1 *", "TZ=", "MALLOC_ARENA_MAX="]) assert.ok(text.includes(part), text);
    }
  });

  test("for the server reports an address space limit that is too low for Node.js", () => {
    const command = write("dist/bin/etcd", commandText("etcd", process.execPath));
    const { status, stderr } = spawnSync("sh", ["-c", 'ulimit -v 1000000; exec "$0"', command], { encoding: "utf8" });
    assert.equal(status, 1);
    assert.match(stderr, /^etcd: cannot allocate memory: the address space is limited to 1000000 KiB.*ulimit -v/);
  });

  test("for the server sets NOHUP only if SIGHUP is ignored, regardless of the inherited value", () => {
    assert.ok(!serverEnvironment({ NOHUP: "1" }).includes("NOHUP"));
    assert.ok(serverEnvironment({}, "nohup").includes("NOHUP"));
  });
});
