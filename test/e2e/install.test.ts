/**
 * Runs `npm install` in an empty directory and checks that it yields a working `etcd` command. Covers the tarball from
 * `npm pack` on the platform of its prebuilt addon. LONG=1 adds another platform and a git URL.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { cp, mkdir, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import {
  base64,
  callAt,
  type JsonObject,
  Member,
  npmEnvironment,
  optionsWithFixedIds,
  packageRoot,
  patience,
  temporaryDir,
  type TemporaryDir,
  skipUnlessLong,
} from "../support/index.js";
import { RunningConsole, startCluster } from "./console/harness.js";

const run = promisify(execFile);
/** Test timeout, which only guards against hangs. */
const within = { timeout: 1_200_000 * patience };

/** Environment for npm, with the opt-ins that recent versions require for git dependencies and install scripts. */
const env: NodeJS.ProcessEnv = {
  ...npmEnvironment(),
  // `npm run --silent` would hide the errors that the tests read.
  npm_config_loglevel: "notice",
  npm_config_allow_git: "all",
  npm_config_dangerously_allow_all_scripts: "true",
};

let dir: TemporaryDir;
let tarball: string;

/**
 * Speeds up addon builds below the test directory: reuses the dependencies from this tree's build, and compiles our
 * crates without optimization.
 */
const speedUpCargo = async (): Promise<void> => {
  const built = join(process.env["CARGO_TARGET_DIR"] ?? join(packageRoot, "native", "target"), "release");
  const target = join(dir.path, "target");
  env["CARGO_TARGET_DIR"] = target;
  if (existsSync(built)) {
    const archive = join(dir.path, "dependencies.tar");
    const pack = ["tar", "-cf", archive, "--format=posix", "--exclude=*etcd[-_]*", "--exclude=*examples*", "release"];
    // Other tests build in that directory, and Cargo holds this lock while they do.
    await run("flock", [join(built, ".cargo-lock"), ...pack], { cwd: dirname(built) });
    await mkdir(target);
    await run("tar", ["-xf", archive, "-C", target]);
    await rm(archive);
  }
  const profiles = ["etcd-core", "etcd-addon"].map((name) => `${name} = { opt-level = 0, debug = 0 }\n`);
  await mkdir(join(dir.path, ".cargo"));
  await writeFile(join(dir.path, ".cargo", "config.toml"), `[profile.release.package]\n${profiles.join("")}`);
};

before(async () => {
  dir = await temporaryDir();
  await speedUpCargo();
  await run("npm", ["pack", "--silent", "--pack-destination", dir.path], { cwd: packageRoot });
  tarball = join(
    dir.path,
    (await readdir(dir.path)).find((name) => name.endsWith(".tgz"))!,
  );
});

after(() => dir.remove());

/** Installs the package `what` in a new directory, and returns the path of its `etcd` command. */
const install = async (name: string, what: string, variables: NodeJS.ProcessEnv = env): Promise<string> => {
  const cwd = join(dir.path, name);
  await mkdir(cwd);
  await run("npm", ["install", "--prefer-offline", "--no-audit", "--no-fund", what], { cwd, env: variables });
  return join(cwd, "node_modules", ".bin", "etcd");
};

const assertServes = async (command: string): Promise<void> => {
  const member = await Member.start(await optionsWithFixedIds([command], join(dirname(command), "data")));
  await callAt(member.port, "KV/Put", { key: base64("a"), value: base64("b") });
  const { kvs } = await callAt(member.port, "KV/Range", { key: base64("a") });
  assert.equal((kvs as JsonObject[])[0]?.["value"], base64("b"));
  assert.deepEqual(await member.stop(), { code: null, signal: "SIGTERM" });
};

/** Returns a copy of the tarball without the prebuilt addon, as if it had been packed on another platform. */
const foreignTarball = async (): Promise<string> => {
  const unpacked = join(dir.path, "foreign");
  await mkdir(unpacked);
  await run("tar", ["-xzf", tarball, "-C", unpacked]);
  const addons = join(unpacked, "package", "native", "addon");
  const addon = (await readdir(addons)).filter((name) => name.endsWith(".node"));
  assert.notEqual(addon.length, 0, "the tarball has the addon of this platform");
  for (const name of addon) await rm(join(addons, name));
  await run("tar", ["-czf", `${unpacked}.tgz`, "-C", unpacked, "package"]);
  return `${unpacked}.tgz`;
};

test("the `npm pack` tarball installs without Rust, and its etcd and console work", within, async (t) => {
  const withoutRust = { ...env, npm_config_ignore_scripts: "true" };
  const etcd = await install("tarball", tarball, withoutRust);
  await assertServes(etcd);
  const cluster = await startCluster(t, { seed: { k: "[1]" } });
  const running = await RunningConsole.start(t, cluster.env, [], `${etcd}ctl`);
  assert.equal((await running.call("value", { key: "k", view: "yaml" }))?.content, "- 1\n");
  assert.equal((await fetch(`${running.origin}/main.js`)).status, 200);
});

test("on another platform the addon is built from source, and missing build tools are named", within, async (t) => {
  if (skipUnlessLong) return t.skip(skipUnlessLong);
  const foreign = await foreignTarball();
  // Simulate a machine with only Node.js: cargo is neither on the PATH nor in rustup's location.
  const bin = join(dir.path, "bin");
  await mkdir(bin);
  for (const name of ["sh", "env", "node", "npm"]) {
    const { stdout } = await run("sh", ["-c", `command -v ${name}`]);
    await symlink(stdout.trim(), join(bin, name));
  }
  const withoutRust = { ...env, PATH: bin, CARGO_HOME: bin };
  await assert.rejects(install("without-rust", foreign, withoutRust), ({ stderr }: { stderr: string }) => {
    assert.match(stderr, /Rust 1\.\d+ or newer \(rustc and cargo\) is needed .*https:\/\/rustup\.rs/);
    assert.match(stderr, /C and C\+\+ compilers .* are needed/);
    return true;
  });
  await assertServes(await install("built", foreign));
});

/** Creates a git repository from the current files of this tree. Returns null if this tree is not a git clone. */
const repository = async (): Promise<string | null> => {
  const listed = await run("git", ["ls-files", "-z", "--cached", "--others", "--exclude-standard"], {
    cwd: packageRoot,
  }).catch(() => null);
  if (listed === null) return null;
  const cwd = join(dir.path, "repository");
  for (const path of listed.stdout.split("\0").filter((each) => each !== "")) {
    await cp(join(packageRoot, path), join(cwd, path)).catch((error: NodeJS.ErrnoException) => {
      // The file was deleted, but the deletion is not committed yet.
      if (error.code !== "ENOENT") throw error;
    });
  }
  const identity = ["-c", "user.name=test", "-c", "user.email=test@localhost"];
  for (const args of [
    ["init", "--quiet"],
    ["add", "."],
    [...identity, "commit", "--quiet", "-m", "all"],
  ]) {
    await run("git", args, { cwd });
  }
  return cwd;
};

test("a git URL is built during install, and its etcd command works", within, async (t) => {
  if (skipUnlessLong) return t.skip(skipUnlessLong);
  const source = await repository();
  if (source === null) return t.skip("skipped: this tree is not a git clone");
  // Stub out cargo. The previous test has built the addon from the same sources, and cargo would rebuild it in a new
  // directory.
  const bin = join(dir.path, "cargo-bin");
  await mkdir(bin);
  await writeFile(join(bin, "cargo"), "#!/bin/sh\nexit 0\n", { mode: 0o755 });
  const command = await install("git", `git+file://${source}`, { ...env, PATH: `${bin}:${process.env["PATH"]}` });
  await assertServes(command);
  const manifest = join(dirname(command), "..", "etcd-ts", "dist", "revision");
  const { stdout } = await run("git", ["rev-parse", "--short=9", "HEAD"], { cwd: source });
  assert.equal(await readFile(manifest, "utf8"), stdout, "the installed package records its commit");
});
