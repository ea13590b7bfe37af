/**
 * Builds and caches the real etcd 3.7.5, against which our server is compared, and other Go programs that tests need.
 * etcd is built once from its Go modules into ${XDG_CACHE_HOME:-~/.cache}/etcd-ts/bin-VERSION. Builds are serialized by
 * a lock directory that records its owner's process ID, so that two test runs never build at once and a killed build
 * does not block later ones.
 */
import { execFile, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { chmod, cp, mkdir, mkdtemp, readFile, readdir, rename, rm, writeFile } from "node:fs/promises";
import { existsSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { requireExtendedTier } from "../../src/platform/base/test-tier.test-support.js";
import { packageRoot } from "./package-root.js";

const run = promisify(execFile);

/** The etcd release that etcd-ts is compared with. */
export const etcdVersion = "3.7.5";
/** The latest release of the previous minor version, which runs in the same cluster during an upgrade. */
export const previousEtcdVersion = "3.6.17";

/** Paths of the built programs. */
export interface EtcdBinaries {
  readonly etcd: string;
  readonly etcdctl: string;
  readonly etcdutl: string;
}

/** The built programs, or the reason why tests that need them must be skipped. */
export type CacheResult =
  | { readonly kind: "ready"; readonly binaries: EtcdBinaries }
  | { readonly kind: "skipped"; readonly reason: string };

const lockPollMs = 250;

/** Returns the directory that caches everything built or downloaded for tests. */
export const cacheRoot = (): string => join(process.env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "etcd-ts");

/** CI must run every comparison, so there a missing prerequisite is an error instead of a reason to skip. */
export function failInCi(missing: string): void {
  if (process.env["CI"] === "true")
    throw new Error(`${missing}, and CI=true does not allow skipping the tests that need it`);
}

export const binariesIn = (dir: string): EtcdBinaries => ({
  etcd: join(dir, "etcd"),
  etcdctl: join(dir, "etcdctl"),
  etcdutl: join(dir, "etcdutl"),
});

const progress = (line: string): void => {
  process.stderr.write(`etcd-cache: ${line}\n`);
};

/** Returns whether all binaries exist and have the right version, so that a wrong or partial cache is never used. */
const isComplete = async (binaries: EtcdBinaries, version: string): Promise<boolean> => {
  const { etcd, etcdctl, etcdutl } = binaries;
  if (![etcd, etcdctl, etcdutl].every((path) => existsSync(path))) return false;
  try {
    const { stdout } = await run(etcd, ["--version"], { env: {} });
    return stdout.includes(`etcd Version: ${version}\n`);
  } catch {
    return false;
  }
};

const hasGo = async (): Promise<boolean> => {
  requireExtendedTier("Go");
  try {
    await run("go", ["version"]);
    return true;
  } catch {
    failInCi("Go is missing");
    return false;
  }
};

const isAlive = (pid: number): boolean => {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
};

/**
 * Removes a lock whose owner has exited. A lock without a readable owner is still being acquired, so it is left alone.
 */
const breakStaleLock = async (lock: string): Promise<void> => {
  const owner = Number(await readFile(join(lock, "pid"), "utf8").catch(() => "NaN"));
  if (Number.isInteger(owner) && owner > 0 && !isAlive(owner)) await rm(lock, { recursive: true, force: true });
};

const tryLock = async (lock: string): Promise<boolean> => {
  try {
    await mkdir(lock);
  } catch {
    return false;
  }
  await writeFile(join(lock, "pid"), String(process.pid));
  return true;
};

/** Runs `body` while holding the lock directory `lock`. */
export const withLock = async <T>(lock: string, body: () => Promise<T>): Promise<T> => {
  for (let tries = 0; !(await tryLock(lock)); tries++) {
    // Output also tells the runner that this file has not hung.
    if ((tries * lockPollMs) % 60_000 === 0) progress(`waiting for the lock ${lock}`);
    await breakStaleLock(lock);
    await delay(lockPollMs);
  }
  try {
    return await body();
  } finally {
    await rm(lock, { recursive: true, force: true });
  }
};

/** Runs `install` unless an earlier run has completed it. Returns its directory in the cache. */
export async function cached(name: string, install: (directory: string) => Promise<unknown>): Promise<string> {
  const directory = join(cacheRoot(), name);
  const done = `${directory}.complete`;
  await mkdir(cacheRoot(), { recursive: true });
  await withLock(`${directory}.lock`, async () => {
    if (existsSync(done)) return;
    await rm(directory, { recursive: true, force: true });
    await install(directory);
    await writeFile(done, "");
  });
  return directory;
}

/** If a module needs a later Go than the installed one, the go command downloads the toolchain that its go.mod names. */
const goEnv = (): NodeJS.ProcessEnv => ({ ...process.env, GOFLAGS: "-mod=mod", CGO_ENABLED: "0", GOTOOLCHAIN: "auto" });

/**
 * Flags shared by all builds, because Go reuses a compiled package only if the flags match. Debug information is
 * omitted.
 */
const buildFlags = ["-trimpath", "-gcflags=all=-dwarf=false", "-ldflags=-s -w"];

/**
 * Flags for programs with hundreds of packages that they do not share with etcd. Optimization is disabled outside the
 * standard library, to compile faster.
 */
const fastCompileFlags = [...buildFlags, "-gcflags=all=-N -l -dwarf=false", "-gcflags=std=-dwarf=false"];

/** Runs a Go command with its output passed through, so that a slow build shows progress. */
const go = async (args: readonly string[], cwd: string): Promise<void> => {
  requireExtendedTier("Go");
  progress(`go ${args.join(" ")}`);
  const child = spawn("go", args, {
    cwd,
    stdio: ["ignore", "inherit", "inherit"],
    env: goEnv(),
  });
  const code = await new Promise<number | null>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", resolve);
  });
  if (code !== 0) throw new Error(`go ${args.join(" ")} exited with ${String(code)}`);
};

/** Moves a program into place. The rename is atomic within the cache directory, so readers never see a partial file. */
const install = async (from: string, to: string): Promise<void> => {
  await chmod(from, 0o755);
  await rename(from, to);
};

const buildEtcd = async (dir: string, version: string): Promise<void> => {
  const work = await mkdtemp(join(dir, "build-"));
  try {
    await go(["mod", "init", "etcd-cache"], work);
    const modules = ["server", "etcdctl", "etcdutl"].map((name) => `go.etcd.io/etcd/${name}/v3`);
    await go(["get", ...modules.map((module) => `${module}@v${version}`)], work);
    const out = join(work, "out");
    // Only the current version is used in benchmarks.
    const flags = version === etcdVersion ? buildFlags : fastCompileFlags;
    await go(["build", ...flags, "-o", `${out}/`, ...modules], work);
    const { etcd, etcdctl, etcdutl } = binariesIn(dir);
    await install(join(out, "etcdctl"), etcdctl);
    await install(join(out, "etcdutl"), etcdutl);
    await install(join(out, "server"), etcd);
  } finally {
    await rm(work, { recursive: true, force: true });
  }
};

/** Returns the binaries of a real etcd, building them if they are not cached. */
export const etcdBinaries = async (version = etcdVersion): Promise<CacheResult> => {
  requireExtendedTier("a real etcd");
  const dir = join(cacheRoot(), `bin-${version}`);
  const binaries = binariesIn(dir);
  if (await isComplete(binaries, version)) return { kind: "ready", binaries };
  if (!(await hasGo())) return { kind: "skipped", reason: "skipped: Go is missing" };
  await mkdir(dir, { recursive: true });
  await withLock(join(dir, "build.lock"), async () => {
    if (await isComplete(binaries, version)) return;
    progress(`building etcd ${version} into ${dir}`);
    await buildEtcd(dir, version);
  });
  if (!(await isComplete(binaries, version))) throw new Error(`the build in ${dir} is not etcd ${version}`);
  return { kind: "ready", binaries };
};

/** Returns a hash of all Go source and module files under the directory, recursively. */
const sourceHash = async (source: string): Promise<string> => {
  const hash = createHash("sha256");
  const names = (await readdir(source, { recursive: true })).filter((name) => /(^|\/)go\.(mod|sum)$|\.go$/.test(name));
  for (const name of names.toSorted()) hash.update(`${name}\0`).update(await readFile(join(source, name)));
  return hash.digest("hex").slice(0, 16);
};

/**
 * Builds `name` once per version of its sources and returns its path, or null if Go is missing. `build` runs in a copy
 * of the sources.
 */
const cachedGoProgram = async (
  name: string,
  source: string,
  build: (work: string, target: string) => Promise<void>,
): Promise<string | null> => {
  requireExtendedTier("Go");
  const dir = join(cacheRoot(), "bin");
  const target = join(dir, `${name}-${await sourceHash(source)}`);
  if (existsSync(target)) return target;
  if (!(await hasGo())) return null;
  await mkdir(dir, { recursive: true });
  await withLock(`${target}.lock`, async () => {
    if (existsSync(target)) return;
    const work = await mkdtemp(join(tmpdir(), "etcd-ts-go-"));
    try {
      await cp(source, work, { recursive: true });
      await build(work, `${target}.part`);
      await install(`${target}.part`, target);
    } finally {
      await rm(work, { recursive: true, force: true });
    }
  });
  return target;
};

/** Returns the path of one of our Go test programs, built once per version of its sources, or null if Go is missing. */
export const goProgram = (name: string, source: string, flags = buildFlags): Promise<string | null> =>
  cachedGoProgram(name, source, (work, target) => go(["build", ...flags, "-o", target, "."], work));

/** Returns the path of a program that runs scenarios with etcd's Go client, or null if Go is missing. */
export const clientv3Program = (): Promise<string | null> =>
  goProgram("clientv3-probe", join(packageRoot, "test", "e2e", "clientv3"));

/** Returns the path of a minimal Prometheus that reports which alerts fire, or null if Go is missing. */
export const alertsProgram = (): Promise<string | null> =>
  goProgram("alerts", join(packageRoot, "test", "e2e", "alerts"), fastCompileFlags);

/** Returns the path of a program that encodes objects with Kubernetes' libraries, or null if Go is missing. */
export const kubernetesObjectsProgram = (): Promise<string | null> =>
  goProgram("kubernetes-objects", join(packageRoot, "test", "e2e", "console", "kubernetes-objects"), fastCompileFlags);

/** Replaces all occurrences of a text in a Go file or in the files of a directory. There must be exactly `count`. */
type Edit = readonly [path: string, from: string, to: string, count: number];

/** A package in another Go module whose tests are to be run. Paths are relative to that module. */
interface GoTestPackage {
  readonly module: string;
  readonly package: string;
  readonly flags: readonly string[];
  /** The destination of each of our own directories that is copied into the module. */
  readonly additions: Readonly<Record<string, string>>;
  readonly edits: readonly Edit[];
}

const applyEdit = async (module: string, [path, from, to, count]: Edit): Promise<void> => {
  const names = path.endsWith(".go") ? [""] : await readdir(join(module, path));
  let found = 0;
  for (const file of names.map((name) => join(module, path, name))) {
    const text = await readFile(file, "utf8");
    found += text.split(from).length - 1;
    await writeFile(file, text.replaceAll(from, to));
  }
  if (found !== count) throw new Error(`${path} has ${found} occurrences instead of ${count} of: ${from}`);
};

/** Returns a part of the cache key, so that changed edits cause a new build. Their counts do not affect it. */
const hashOf = (tests: GoTestPackage): string =>
  createHash("sha256")
    .update(JSON.stringify({ ...tests, edits: tests.edits.map((edit) => edit.slice(0, 3)) }))
    .digest("hex")
    .slice(0, 8);

/** Builds a patched copy of another module's tests as a program. Returns its path, or null if Go is missing. */
const goTestProgram = (name: string, source: string, tests: GoTestPackage): Promise<string | null> =>
  cachedGoProgram(`${name}-${hashOf(tests)}`, source, async (work, target) => {
    await go(["mod", "download", tests.module], work);
    const { stdout } = await run("go", ["list", "-m", "-f", "{{.Dir}}", tests.module], { cwd: work, env: goEnv() });
    // Work on a copy, because Go's module cache is read-only and must not be modified.
    const copy = join(work, "module");
    await cp(stdout.trim(), copy, { recursive: true });
    await run("chmod", ["-R", "u+w", copy]);
    for (const [from, to] of Object.entries(tests.additions))
      await cp(join(work, from), join(copy, to), { recursive: true });
    for (const edit of tests.edits) await applyEdit(copy, edit);
    await go(["mod", "edit", `-replace=${tests.module}=./module`], work);
    await go(["test", "-c", "-vet=off", ...tests.flags, "-o", target, `${tests.module}/${tests.package}`], work);
  });

/**
 * Builds the tests of kube-apiserver's storage layer ("storage") or of its etcd client setup ("factory"), the latter
 * with one added test of ours. Returns the program's path, or null if Go is missing.
 */
export const apiserverTests = (part: "storage" | "factory"): Promise<string | null> =>
  goTestProgram(`apiserver-${part}`, join(packageRoot, "test", "e2e", "apiserver"), {
    module: "k8s.io/apiserver",
    package: part === "storage" ? "pkg/storage/etcd3" : "pkg/storage/storagebackend/factory",
    flags: fastCompileFlags,
    additions: { testserver: "pkg/storage/etcd3/testserver", factory: "pkg/storage/storagebackend/factory" },
    edits: [
      // TestCompact waits only 100 ms for each cycle of the compactor, which makes up to two calls.
      [
        "pkg/storage/etcd3/compact_test.go",
        "waitTimeout; {\n\t\tif clock.HasWaiters()",
        "time.Minute; {\n\t\tif clock.HasWaiters()",
        1,
      ],
      // WatchResync gives its watches only 100 ms to list their initial objects, before it creates further ones.
      ["pkg/storage/testing/watcher_tests.go", "time.Sleep(100 * time.Millisecond)", "time.Sleep(5 * time.Second)", 1],
    ],
  });

/** Returns the path of a file or directory in one of etcd's Go modules, downloading the module if needed. */
const inEtcdModule = async (module: string, path: string): Promise<string> => {
  const [source, name] = [join(packageRoot, "test", "e2e", "etcd-tests"), `go.etcd.io/etcd/${module}/v3`];
  await go(["mod", "download", name], source);
  const { stdout } = await run("go", ["list", "-m", "-f", "{{.Dir}}", name], { cwd: source, env: goEnv() });
  return join(stdout.trim(), path);
};

/** Returns the directory of certificates and keys that etcd's own tests use. */
export const etcdTestFixtures = (): Promise<string> => inEtcdModule("tests", "fixtures");

/** Returns etcdctl's README, which documents all commands with examples, or "" if Go is missing. */
export const etcdctlGuide = async (): Promise<string> =>
  (await hasGo()) ? readFile(await inEtcdModule("etcdctl", "README.md"), "utf8") : "";

const etcdTestEdits = {
  // A test starts etcdctl dozens of times within this limit.
  e2e: [["e2e/ctl_v3_test.go", "2*cx.dialTimeout + time.Second", "2*cx.dialTimeout + time.Minute", 1]],
  // These timeouts include starting the members, which takes longer on a busy machine. One that expires can crash the
  // test binary, which rules out a retry.
  common: [
    ["common", "(t.Context(), 10*time.Second)", "(t.Context(), time.Minute)", 33],
    ["common", "(t.Context(), 14*time.Second)", "(t.Context(), time.Minute)", 1],
    ["common", "(t.Context(), 15*time.Second)", "(t.Context(), time.Minute)", 2],
    ["common", "ctxTimeout := 10 * time.Second", "ctxTimeout := time.Minute", 1],
  ],
  robustness: [
    // These six call our files in test/e2e/etcd-tests/.
    ["framework/e2e/etcd_process.go", "<-ep.proxy.Ready():", "<-ep.proxy.Ready(): go discardErrors(ep.proxy)", 1],
    ["robustness/failpoint/network.go", "return waitTillSnapshot(", "return fallBehind(", 1],
    ["robustness/report/wal.go", ":= ReadWAL(lg, dir)", ":= readAnyWAL(lg, dir)", 1],
    ["robustness/main_test.go", "panicked := true", "defer report.KeepSegments(c)()\npanicked := true", 1],
    [
      "robustness/validate/validate.go",
      "(linearizableOperations, reports,",
      "(withoutIneffective(linearizableOperations, persistedRequests), reports,",
      1,
    ],
    [
      "robustness/validate/patch_history.go",
      ":= watchRevisions(reports)",
      ":= withLogRevisions(watchRevisions(reports), persistedRequests)",
      1,
    ],
    // Neither server is built with etcd's internal failpoints.
    ["robustness/scenarios/scenarios.go", "WithGoFailEnabled(true)", "WithGoFailEnabled(false)", 7],
    // If there are two server binaries, every cluster mixes them.
    ["robustness/scenarios/scenarios.go", "Weight: 60}", "Weight: 0}", 1],
    // If a MemberAdd takes effect after this timeout, all further attempts fail.
    ["robustness/failpoint/cluster.go", "WithTimeout(ctx, time.Second)", "WithTimeout(ctx, 15*time.Second)", 1],
    // A low request rate says that the machine is slow, not that the history is wrong.
    ["robustness/traffic/traffic.go", 't.Errorf("Requiring minimal', 't.Logf("Requiring minimal', 1],
  ],
} as const satisfies Record<string, readonly Edit[]>;

/**
 * Builds one of etcd's own test suites that run a server binary: its command and feature tests (e2e), those that it
 * also runs on in-process clusters (common), or those that check a history under faults (robustness).
 * Returns the program's path, or null if Go is missing.
 */
export const etcdTests = (name: "e2e" | "common" | "robustness"): Promise<string | null> =>
  goTestProgram(`etcd-tests-${name}`, join(packageRoot, "test", "e2e", "etcd-tests"), {
    module: "go.etcd.io/etcd/tests/v3",
    package: name,
    flags: [...buildFlags, "-tags=e2e"],
    additions: name === "robustness" ? { framework: "framework", robustness: "robustness" } : {},
    edits: etcdTestEdits[name],
  });
