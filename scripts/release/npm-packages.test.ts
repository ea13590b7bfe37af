/** Installs the release packages as npm would, and checks their manifests and that the server finds its addon. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { clientPackageName } from "./client-package.js";
import { writeNpmPackages, type Addons } from "./npm-packages.js";
import {
  addonFile,
  lmdbAddonFile,
  addonPackage,
  addonPlatform,
  addonPlatforms,
  packageRoot,
} from "../../src/platform/base/index.js";
import { createTemporaryDir } from "../../src/platform/base/temporary-dir.test-support.js";

interface Manifest {
  readonly version: string;
  readonly os: readonly string[];
  readonly cpu: readonly string[];
  readonly libc?: readonly string[];
  readonly main: string;
  readonly dependencies: Readonly<Record<string, string>>;
  readonly optionalDependencies: Readonly<Record<string, string>>;
}

const directory = createTemporaryDir();
const packages = join(directory, "node_modules");
const hostPlatform = addonPlatform();

const run = (program: string, args: readonly string[]): { status: number | null; stdout: string; stderr: string } =>
  spawnSync(program, args, { env: { PATH: process.env["PATH"] }, encoding: "utf8" });
const manifestOf = (name: string): Manifest =>
  JSON.parse(readFileSync(join(packages, name, "package.json"), "utf8")) as Manifest;
const server = (): ReturnType<typeof run> => run(join(packages, "etcd-ts", "dist", "bin", "etcd"), ["--version"]);

/** Links the dependencies next to the server package, where npm would install them. */
function addDependencies(): void {
  const { dependencies, optionalDependencies } = manifestOf("etcd-ts");
  for (const name of Object.keys({ ...dependencies, ...optionalDependencies })) {
    const installed = join(packageRoot(), "node_modules", name);
    mkdirSync(dirname(join(packages, name)), { recursive: true });
    if (existsSync(installed)) symlinkSync(installed, join(packages, name));
  }
}

after(() => rmSync(directory, { recursive: true }));

const emptyAddons: Addons = { own: Buffer.alloc(0), lmdb: Buffer.alloc(0) };
const skip = addonPlatforms.includes(hostPlatform) ? false : `there is no release package for ${hostPlatform}`;

describe("a release", { skip }, () => {
  before(() => {
    const addons = new Map(addonPlatforms.map((platform) => [platform, emptyAddons]));
    writeNpmPackages(
      packages,
      addons.set(hostPlatform, { own: readFileSync(addonFile()), lmdb: readFileSync(lmdbAddonFile()) }),
    );
    addDependencies();
  });
  test("has a package for each platform, which npm installs only on that platform", () => {
    const { version, optionalDependencies } = manifestOf("etcd-ts");
    for (const platform of addonPlatforms) {
      const name = addonPackage(platform);
      const [os, cpu, abi] = platform.split("-");
      const manifest = manifestOf(name);
      assert.equal(optionalDependencies[name], version, "the server package depends on it");
      assert.deepEqual([manifest.version, manifest.os, manifest.cpu], [version, [os], [cpu]]);
      assert.deepEqual(manifest.libc, abi === "gnu" ? ["glibc"] : undefined);
      assert.ok(existsSync(join(packages, name, manifest.main)));
    }
  });

  test("every package contains the license and the notice", () => {
    for (const name of ["etcd-ts", clientPackageName, ...addonPlatforms.map(addonPackage)]) {
      const packed = run("npm", ["pack", "--dry-run", "--json", "--ignore-scripts", join(packages, name)]);
      const [{ files }] = JSON.parse(packed.stdout) as [{ files: { path: string }[] }];
      const found = files.map(({ path }) => path).filter((path) => path === "LICENSE" || path === "NOTICE");
      assert.deepEqual(found.toSorted(), ["LICENSE", "NOTICE"], name);
    }
  });

  test("runs with this platform's package, and names the package if it is missing", () => {
    assert.match(server().stdout, /^etcd Version: 3\.7\./);
    rmSync(join(packages, addonPackage(hostPlatform)), { recursive: true });
    const { status, stderr } = server();
    assert.notEqual(status, 0);
    assert.ok(stderr.includes(`nor the package ${addonPackage(hostPlatform)} was found`), stderr);
  });

  test("rejects an addon for an unsupported platform", () => {
    const addons = new Map([["plan9-mips", emptyAddons]]);
    assert.throws(() => writeNpmPackages(join(directory, "other"), addons), /plan9-mips is not one of addonPlatforms/);
  });
});
