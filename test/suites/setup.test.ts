/** The set-up's decisions: what is missing, what is too old, and what it then says. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { after, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { packageRoot } from "../../src/platform/base/index.js";

/** What setup.mjs exports; it is plain JavaScript. */
interface Setup {
  readonly isAtLeast: (found: string, needed: string) => boolean;
  readonly isInstalled: (folder: string) => boolean;
  readonly commandText: (name: string, node?: string) => string;
  readonly missingGlibc: (found?: string) => string | undefined;
}

const script = pathToFileURL(join(packageRoot(), "scripts", "setup.mjs")).href;
const { isAtLeast, isInstalled, commandText, missingGlibc } = (await import(script)) as Setup;
const folder = mkdtempSync(join(tmpdir(), "etcd-ts-setup-"));
after(() => rmSync(folder, { recursive: true }));

function write(path: string, content: string): string {
  const file = join(folder, path);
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
  const isEnough = (installed: object, lock: object = wanted): boolean => {
    write("package-lock.json", JSON.stringify({ packages: lock }));
    write("node_modules/.package-lock.json", JSON.stringify({ packages: installed }));
    write("node_modules/a/package.json", "{}");
    return isInstalled(folder);
  };

  test("are there when npm's own notes say what the lock file says", () => {
    assert.ok(isEnough({ "node_modules/a": { version: "1.0.0" } }));
    assert.ok(!isEnough({}));
    assert.ok(!isEnough({ "node_modules/a": { version: "1.0.1" } }));
    assert.ok(
      !isEnough({ "node_modules/a": { version: "1.0.0" } }, { ...wanted, "node_modules/b": { version: "1.0.0" } }),
    );
  });

  test("of other platforms are not missed, gone ones are", () => {
    const here = { ...wanted, "node_modules/c": { version: "1.0.0", optional: true, os: [process.platform] } };
    assert.ok(!isEnough({ "node_modules/a": { version: "1.0.0" } }, here));
    assert.ok(isEnough({ "node_modules/a": { version: "1.0.0" } }));
    rmSync(join(folder, "node_modules/a"), { recursive: true });
    assert.ok(!isInstalled(folder));
  });
});

describe("a fresh clone", () => {
  /** The set-up of a clone that asks for some Node, in an empty environment. */
  const setUp = (node: string): { status: number | null; stderr: string } => {
    const clone = `clone-${node}`;
    write(`${clone}/package.json`, JSON.stringify({ engines: { node: `>=${node}` } }));
    write(`${clone}/package-lock.json`, JSON.stringify({ packages: { "node_modules/a": { version: "1.0.0" } } }));
    write(`${clone}/tsconfig.json`, "{}");
    write(`${clone}/native/Cargo.toml`, 'rust-version = "1.89"');
    const copy = write(`${clone}/scripts/setup.mjs`, readFileSync(new URL(script), "utf8"));
    const nothing = join(folder, "nothing");
    return spawnSync(process.execPath, [copy], { env: { PATH: nothing, CARGO_HOME: nothing }, encoding: "utf8" });
  };

  test("with a Node that is too old says which it needs, and where to get it", () => {
    const { status, stderr } = setUp("999.1");
    assert.equal(status, 1);
    const found = process.versions.node;
    assert.ok(
      stderr.startsWith(`\nNode.js 999.1 or newer is needed, this is ${found} (${process.execPath}). `),
      stderr,
    );
    assert.match(stderr, /https:\/\/nodejs\.org .*run the command again\.\n$/);
    assert.ok(!existsSync(join(folder, "clone-999.1", ".build")), "nothing was begun");
  });

  test("says all that is missing at once, and what to do, before it begins", () => {
    const { status, stderr } = setUp("20.19");
    assert.equal(status, 1);
    const [npm, rust, compiler, ...more] = stderr.trim().split("\n\n");
    assert.match(npm!, /^npm is needed to install packages, .* https:\/\/nodejs\.org; .*run the command again\.$/);
    assert.match(
      rust!,
      /^Rust 1\.89 or newer \(rustc and cargo\) is needed .*https:\/\/rustup\.rs .*the command again\.$/,
    );
    assert.match(compiler!, /^A C compiler \(cc\) that can link programs is needed .*apt install gcc libc6-dev/);
    assert.deepEqual(more, []);
    assert.ok(!existsSync(join(folder, "clone-20.19", ".build")), "nothing was begun");
  });
});

test("a glibc that is too old is named, and a system without glibc is none", () => {
  assert.match(missingGlibc("2.31") ?? "", /^glibc 2\.34 or newer is needed, this system has 2\.31\. Debian 12, /);
  assert.equal(missingGlibc("2.36"), undefined);
  assert.equal(missingGlibc(), undefined);
});

describe("tools", () => {
  /** What is missing when there is nothing but these tools. */
  const missing = (what: "missingRust" | "missingCompiler", tools: Readonly<Record<string, string>>): string => {
    const path = join(folder, `tools-${Object.values(tools).join()}`.replaceAll(/[^\w.-]/g, "_"));
    for (const [name, text] of Object.entries(tools)) write(`${basename(path)}/${name}`, `#!/bin/sh\n${text}\n`);
    const code = `console.log((await import(${JSON.stringify(script)})).${what}() ?? "nothing")`;
    const args = ["--input-type=module", "-e", code];
    return spawnSync(process.execPath, args, { env: { PATH: path }, encoding: "utf8" }).stdout;
  };
  const rust = (version: string) => ({ cargo: `echo "cargo ${version}"`, rustc: `echo "rustc ${version} (x)"` });

  test("Rust that is missing or too old is named, with what to do", () => {
    assert.match(missing("missingRust", {}), /Rust 1\.\d+ or newer \(rustc and cargo\) is needed .*rustup\.rs/);
    assert.match(
      missing("missingRust", rust("1.70.0")),
      /Rust 1\.\d+ or newer is needed, this is rustc 1\.70\.0 .*rustup update/,
    );
    assert.equal(missing("missingRust", rust("1.999.0")), "nothing\n");
  });

  test("so is a compiler that is missing, or finds no C library to link with", () => {
    for (const tools of [{}, { cc: "echo 'cannot find crt1.o' >&2; exit 1" }]) {
      assert.match(missing("missingCompiler", tools), /^A C compiler \(cc\) that can link programs is needed/);
    }
    assert.equal(missing("missingCompiler", { cc: "exit 0" }), "nothing\n");
  });
});

describe("a command", () => {
  write("package.json", '{ "type": "commonjs" }');
  const run = (text: string, env: NodeJS.ProcessEnv): ReturnType<typeof spawnSync> =>
    spawnSync(write("dist/bin/hello", text), ["a b", "c"], { cwd: tmpdir(), env, encoding: "utf8" });
  write("dist/bundle/bin/hello.js", "console.log(`hello ${process.argv.slice(2).join(',')}`);");

  test("runs under the shell's Node, or else under the one that it was built with", () => {
    const path = dirname(process.execPath);
    assert.equal(run(commandText("hello"), { PATH: `${path}:/bin:/usr/bin` }).stdout, "hello a b,c\n");
    assert.equal(run(commandText("hello", process.execPath), { PATH: "/nope" }).stdout, "hello a b,c\n");
    assert.equal(run(commandText("hello", process.execPath), {}).stdout, "hello a b,c\n");
  });

  test("says what is missing when there is no Node", () => {
    const { status, stderr } = run(commandText("hello", "/nope/node"), { PATH: join(folder, "nothing") });
    assert.equal(status, 1);
    assert.equal(stderr, "hello: Node.js is needed (https://nodejs.org)\n");
  });

  /** What reaches Node from a command; a shell script in Node's place prints it. */
  const reachingFrom = (name: string, env: NodeJS.ProcessEnv, ...before: string[]): string => {
    write("fake/node", `#!/bin/sh\nexport -p\ngrep SigIgn /proc/self/status\n`);
    const command = [...before, write(`dist/bin/${name}`, commandText(name)), "--name", "a b"];
    const path = `${join(folder, "fake")}:/bin:/usr/bin`;
    const { status, stdout, stderr } = spawnSync("env", command, { env: { ...env, PATH: path }, encoding: "utf8" });
    assert.equal(status, 0, stderr);
    return stdout;
  };

  const reaching = (env: NodeJS.ProcessEnv, ...before: string[]): string => reachingFrom("etcd", env, ...before);

  test("keeps from Node what Node and its packages would obey, and nothing else", () => {
    const foreign = { NODE_OPTIONS: "--inspect", NODE_V8_COVERAGE: "/x", UV_THREADPOOL_SIZE: "1", OPENSSL_CONF: "/x" };
    const more = { LIBC: "musl", npm_config_arch: "x", NODE_EXTRA_CA_CERTS: "a\nb = 'c' *" };
    const kept = { ETCD_NAME: "NODE_X=1 * 'q'", TZ: "Asia/Kolkata", MALLOC_ARENA_MAX: "7" };
    assert.match(reaching({}), /^export UWS_HTTP_MAX_HEADERS_SIZE=.?2097152/m, "a token may be longer than 4 KiB");
    for (const command of ["etcd", "etcdctl", "etcdutl"]) {
      const text = reachingFrom(command, { ...foreign, ...more, ...kept });
      for (const name of Object.keys({ ...foreign, ...more })) {
        assert.doesNotMatch(text, new RegExp(`^export ${name}=`, "m"));
        assert.match(text, new RegExp(`^export CALLERS_${name}=.`, "m"), "programs that etcdctl runs get it back");
      }
      assert.doesNotMatch(text, /CALLERS_NODE_X=/);
      for (const part of ["ETCD_NAME=", "NODE_X=1 *", "TZ=", "MALLOC_ARENA_MAX="]) assert.ok(text.includes(part), text);
    }
  });

  test("of the server names a limit of its address space below which Node does not start", () => {
    const command = write("dist/bin/etcd", commandText("etcd", process.execPath));
    const { status, stderr } = spawnSync("sh", ["-c", 'ulimit -v 1000000; exec "$0"', command], { encoding: "utf8" });
    assert.equal(status, 1);
    assert.match(stderr, /^etcd: cannot allocate memory: the address space is limited to 1000000 KiB.*ulimit -v/);
  });

  test("of the server says whether SIGHUP is ignored, whatever was said outside", () => {
    assert.ok(!reaching({ NOHUP: "1" }).includes("NOHUP"));
    assert.ok(reaching({}, "nohup").includes("NOHUP"));
  });
});
