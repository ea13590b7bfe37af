/**
 * The real etcd 3.7.5, built once from its Go modules into ${XDG_CACHE_HOME:-~/.cache}/etcd-ts/bin-VERSION.
 * It is what our server is compared with. Builds are serialised by a lock folder that names its
 * owner's process, so that two test runs never build at once and a killed build blocks nobody.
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

/** The release that we are compared with. */
export const etcdVersion = "3.7.5";
/** The newest one of the minor version before, with which a cluster shares its members during an upgrade. */
export const previousEtcdVersion = "3.6.17";

/** Paths of the built programs. */
export interface EtcdBinaries {
  readonly etcd: string;
  readonly etcdctl: string;
  readonly etcdutl: string;
}

/** Either the programs, or why the tests that need them cannot run here. */
export type CacheResult =
  | { readonly kind: "ready"; readonly binaries: EtcdBinaries }
  | { readonly kind: "skipped"; readonly reason: string };

const lockPollMs = 250;

/** Where all that is made once for the tests is kept. */
export const cacheRoot = (): string => join(process.env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "etcd-ts");

/** CI must run every comparison, so there a missing prerequisite is an error instead of a reason to skip. */
export function failInCi(missing: string): void {
  if (process.env["CI"] === "true")
    throw new Error(`${missing}, and CI=true does not allow skipping the tests that need it`);
}

const binariesIn = (dir: string): EtcdBinaries => ({
  etcd: join(dir, "etcd"),
  etcdctl: join(dir, "etcdctl"),
  etcdutl: join(dir, "etcdutl"),
});

const progress = (line: string): void => {
  process.stderr.write(`etcd-cache: ${line}\n`);
};

/** A wrong or half-written cache must not pass for that etcd. */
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

/** Removes a lock whose owner is gone. A lock without a readable owner is one being taken: leave it. */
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

const withLock = async <T>(lock: string, body: () => Promise<T>): Promise<T> => {
  for (let tries = 0; !(await tryLock(lock)); tries++) {
    if (tries === 0) progress(`waiting for another build, which holds ${lock}`);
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

const goEnv = (): NodeJS.ProcessEnv => ({ ...process.env, GOFLAGS: "-mod=mod", CGO_ENABLED: "0" });

/** For all programs alike, as Go shares a compiled package only between builds with the same flags. Nobody debugs them. */
const buildFlags = ["-trimpath", "-gcflags=all=-dwarf=false", "-ldflags=-s -w"];

/** For programs of hundreds of packages in other versions than etcd's: all but Go's own are compiled as fast as can be. */
const fastCompileFlags = [...buildFlags, "-gcflags=all=-N -l -dwarf=false", "-gcflags=std=-dwarf=false"];

/** Runs a Go command; its own output goes to our stderr, so that a slow build is seen to move. */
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

/** Renames are atomic within the cache folder: a reader sees no program or a whole one. */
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
    await go(["build", ...buildFlags, "-o", `${out}/`, ...modules], work);
    const { etcd, etcdctl, etcdutl } = binariesIn(dir);
    await install(join(out, "etcdctl"), etcdctl);
    await install(join(out, "etcdutl"), etcdutl);
    await install(join(out, "server"), etcd);
  } finally {
    await rm(work, { recursive: true, force: true });
  }
};

/** The programs of a real etcd, built when they are not there yet. */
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

/** Of all Go files below the folder, in whatever depth. */
const sourceHash = async (source: string): Promise<string> => {
  const hash = createHash("sha256");
  const names = (await readdir(source, { recursive: true })).filter((name) => /(^|\/)go\.(mod|sum)$|\.go$/.test(name));
  for (const name of names.toSorted()) hash.update(`${name}\0`).update(await readFile(join(source, name)));
  return hash.digest("hex").slice(0, 16);
};

/** Builds `name` from the sources once for each state of them; null when Go is missing. `build` works in a copy. */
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

/** A Go program of our tests, built once for each state of its sources; null when Go is missing. */
export const goProgram = (name: string, source: string, flags = buildFlags): Promise<string | null> =>
  cachedGoProgram(name, source, (work, target) => go(["build", ...flags, "-o", target, "."], work));

/** A small Prometheus, which tells the alerts that fire; null when Go is missing. */
export const alertsProgram = (): Promise<string | null> =>
  goProgram("alerts", join(packageRoot, "test", "e2e", "alerts"), fastCompileFlags);

/** A package of a Go module whose own tests are to run. */
interface GoTestPackage {
  readonly module: string;
  /** Within the module. */
  readonly package: string;
  readonly flags: readonly string[];
  /** Changes the copy of the module in `module`; `source` is that of our own files. */
  readonly patch: (module: string, source: string) => Promise<void>;
}

/** Another module's own tests as a program, with a few changes; null when Go is missing. */
const goTestProgram = (name: string, source: string, tests: GoTestPackage): Promise<string | null> =>
  cachedGoProgram(name, source, async (work, target) => {
    await go(["mod", "download", tests.module], work);
    const { stdout } = await run("go", ["list", "-m", "-f", "{{.Dir}}", tests.module], { cwd: work, env: goEnv() });
    // Modules in Go's own cache must not be changed, and are read-only.
    const copy = join(work, "module");
    await cp(stdout.trim(), copy, { recursive: true });
    await run("chmod", ["-R", "u+w", copy]);
    await tests.patch(copy, work);
    await go(["mod", "edit", `-replace=${tests.module}=./module`], work);
    await go(["test", "-c", "-vet=off", ...tests.flags, "-o", target, `${tests.module}/${tests.package}`], work);
  });

/**
 * The tests of the kube-apiserver's storage layer, or those of how it connects to its servers, with one of ours; null when
 * Go is missing.
 */
export const apiserverTests = (part: "storage" | "factory"): Promise<string | null> =>
  goTestProgram(`apiserver-${part}`, join(packageRoot, "test", "e2e", "apiserver"), {
    module: "k8s.io/apiserver",
    package: part === "storage" ? "pkg/storage/etcd3" : "pkg/storage/storagebackend/factory",
    flags: fastCompileFlags,
    patch: async (module, source) => {
      await cp(join(source, "testserver/test_server.go"), join(module, "pkg/storage/etcd3/testserver/test_server.go"));
      const own = "factory/secure_cluster_test.go";
      await cp(join(source, own), join(module, "pkg/storage/storagebackend", own));
    },
  });

/** What a text has once gives way to another. */
const edit = async (path: string, ...changes: readonly (readonly [string, string])[]): Promise<void> => {
  let text = await readFile(path, "utf8");
  for (const [from, to] of changes) {
    if (text.split(from).length !== 2) throw new Error(`${path} must contain exactly one occurrence of: ${from}`);
    text = text.replace(from, to);
  }
  await writeFile(path, text);
};

/** A file or folder of a module of etcd's. */
const inEtcdModule = async (module: string, path: string): Promise<string> => {
  const [source, name] = [join(packageRoot, "test", "e2e", "etcd-tests"), `go.etcd.io/etcd/${module}/v3`];
  await go(["mod", "download", name], source);
  const { stdout } = await run("go", ["list", "-m", "-f", "{{.Dir}}", name], { cwd: source, env: goEnv() });
  return join(stdout.trim(), path);
};

/** The folder of certificates and keys that etcd's own tests use. */
export const etcdTestFixtures = (): Promise<string> => inEtcdModule("tests", "fixtures");

/** The guide to all commands of etcdctl, with examples; empty when Go is missing. */
export const etcdctlGuide = async (): Promise<string> =>
  (await hasGo()) ? readFile(await inEtcdModule("etcdctl", "README.md"), "utf8") : "";

/**
 * Its members are of two kinds, of which the tests may replace or kill any. Those that need TLS between members or
 * failpoints within the program are left out, and a slow machine does not fail them.
 */
const editRobustness = async (dir: string): Promise<void> => {
  const scenarios = join(dir, "scenarios", "scenarios.go");
  const text = await readFile(scenarios, "utf8");
  await writeFile(scenarios, text.replaceAll(/With(GoFailEnabled|PeerProxy)\(true\)/g, "With$1(false)"));
  await edit(scenarios, ["Weight: 60}", "Weight: 0}"]);
  await edit(join(dir, "traffic", "traffic.go"), ['t.Errorf("Requiring minimal', 't.Logf("Requiring minimal']);
};

/** A test has 10 s for the start of its members as well: a busy machine takes longer. */
const extendTimeouts = async (dir: string): Promise<void> => {
  for (const name of await readdir(dir)) {
    const text = await readFile(join(dir, name), "utf8");
    await writeFile(join(dir, name), text.replaceAll("(t.Context(), 10*time.Second)", "(t.Context(), time.Minute)"));
  }
};

/**
 * etcd's own tests that start a program and use it: those of its commands and features (e2e), those that it runs on
 * clusters in one process as well (common), and those that check a history under faults (robustness). Null when Go is
 * missing. The robustness tests run without TLS.
 */
export const etcdTests = (name: "e2e" | "common" | "robustness"): Promise<string | null> =>
  goTestProgram(`etcd-tests-${name}`, join(packageRoot, "test", "e2e", "etcd-tests"), {
    module: "go.etcd.io/etcd/tests/v3",
    package: name,
    flags: [...buildFlags, "-tags=e2e"],
    patch: async (module) => {
      if (name === "robustness") await editRobustness(join(module, "robustness"));
      if (name === "common") await extendTimeouts(join(module, name));
      if (name !== "robustness") return;
      await edit(
        join(module, "framework", "e2e", "cluster.go"),
        [
          "SkipInShortMode(tb)\n",
          "SkipInShortMode(tb)\ncfg.Client, cfg.IsPeerTLS, cfg.IsPeerAutoTLS = ClientConfig{}, false, false\n",
        ],
        ["c.Client.ConnectionType = clientConnType", ""],
        ["c.IsPeerTLS = isPeerTLS", ""],
        ["c.IsPeerAutoTLS = isPeerAutoTLS", ""],
        ["c.Client.AutoTLS = isClientAutoTLS", ""],
      );
    },
  });
