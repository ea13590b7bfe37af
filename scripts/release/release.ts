/** One run of `npm run release`: its version, its directories, and the build products that artifacts share. */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { serverVersionText } from "../../src/state/membership/index.js";
import type { Architecture } from "./architectures.js";
import { progress, readJson, ReleaseError, root } from "./host.js";
import { defaultOutput, type ReleaseOptions } from "./options.js";

function git(...args: string[]): string {
  try {
    return execFileSync("git", args, { cwd: root, encoding: "utf8" }).trim();
  } catch {
    throw new ReleaseError("a release must be built in a Git checkout, because it records the commit");
  }
}

export class Release {
  readonly options: ReleaseOptions;
  /** The directory for the artifacts. */
  readonly output: string;
  readonly version = readJson<{ version: string }>(join(root, "package.json")).version;
  /** The version of etcd that the server reports. */
  readonly etcdVersion = serverVersionText;
  readonly revision = git("describe", "--always", "--dirty", "--abbrev=9", "--exclude=*");
  /** The time of the commit, which is the only time that appears in an artifact. */
  readonly time = new Date(1000 * Number(git("log", "-1", "--format=%ct")));
  readonly #staging: string;

  constructor(options: ReleaseOptions) {
    const { output } = options;
    this.options = options;
    this.output = output;
    if (output === defaultOutput) rmSync(output, { recursive: true, force: true });
    else if (existsSync(output) && readdirSync(output).length > 0) throw new ReleaseError(`${output} is not empty`);
    if (!readFileSync(join(root, "CHANGELOG.md"), "utf8").includes(`## ${this.version}`))
      progress(`warning: CHANGELOG.md has no section for ${this.version} yet`);
    // The modes of directories end up in the artifacts.
    process.umask(0o022);
    mkdirSync(output, { recursive: true });
    this.#staging = mkdtempSync(join(tmpdir(), "etcd-ts-release-"));
  }

  /** Returns the path of an artifact for one architecture, such as etcd-ts-0.1.0-linux-amd64.oci.tar. */
  artifactPath(architecture: Architecture, extension: string): string {
    return join(this.output, `etcd-ts-${this.version}-linux-${architecture.name}.${extension}`);
  }

  /** Creates an empty directory that is removed at the end of the run. */
  stagingDirectory(name: string): string {
    const directory = join(this.#staging, name);
    mkdirSync(directory);
    return directory;
  }

  removeStaging(): void {
    rmSync(this.#staging, { recursive: true, force: true });
  }
}

type Step<T> = (release: Release, architecture: Architecture) => Promise<T>;

/** Makes a build step run only once for each architecture, however many artifacts need its result. */
export function oncePerArchitecture<T>(step: Step<T>): Step<T> {
  const results = new Map<Architecture, Promise<T>>();
  return (release, architecture) => {
    if (!results.has(architecture)) results.set(architecture, step(release, architecture));
    return results.get(architecture)!;
  };
}
