/** Command-line options of `npm run release`. */
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { architectures, type Architecture } from "./architectures.js";
import { ReleaseError, root, sourceDirectory } from "./host.js";
import { defaultNodeVersion } from "./node-runtime.js";

export interface ReleaseOptions {
  readonly artifacts: readonly string[];
  readonly architectures: readonly Architecture[];
  /** Node.js executables, by the name of their architecture. */
  readonly nodes: ReadonlyMap<string, string>;
  readonly aptSources: string;
  readonly output: string;
  readonly isQualified: boolean;
}

export const defaultOutput = join(root, ".build", "release");
const architectureNames = architectures.map(({ name }) => name);

export const usage = (artifacts: readonly string[]): string => `npm run release -- [options]
  --only A,B          build only these of: ${artifacts.join(", ")}
  --arch A,B          build only for these of: ${architectureNames.join(", ")}
  --node ARCH=PATH    bundle this bin/node of an unpacked Node.js LTS release (default: ${defaultNodeVersion})
  --apt-sources FILE  take the image's Debian packages from this sources.list (default: scripts/release/image.list)
  --qualified         require that these sources have passed npm run qualify, and include its summary
  --output DIR        write to this empty directory (default: .build/release, which is cleared first)

Set NODEJS_ORG_MIRROR=https://nodejs.org/dist to download the default Node.js from its makers instead of from npm.`;

/** Parses the arguments. Returns undefined for --help. */
export function readOptions(args: readonly string[], artifacts: readonly string[]): ReleaseOptions | undefined {
  const values = parse(args);
  if (values.help === true) return undefined;
  const chosen = choose("--arch", values.arch, architectureNames);
  return {
    artifacts: choose("--only", values.only, artifacts),
    architectures: architectures.filter(({ name }) => chosen.includes(name)),
    nodes: new Map(values.node?.map(nodeOf)),
    aptSources: resolve(values["apt-sources"] ?? join(sourceDirectory, "image.list")),
    output: resolve(values.output ?? defaultOutput),
    isQualified: values.qualified === true,
  };
}

function parse(args: readonly string[]) {
  const text = { type: "string" } as const;
  const options = {
    help: { type: "boolean" },
    only: text,
    arch: text,
    node: { ...text, multiple: true },
    "apt-sources": text,
    output: text,
    qualified: { type: "boolean" },
  } as const;
  try {
    return parseArgs({ args: [...args], options }).values;
  } catch (error) {
    throw new ReleaseError((error as Error).message);
  }
}

/** Returns the names in a comma-separated list, or all of `known` if there is no list. */
function choose(flag: string, list: string | undefined, known: readonly string[]): string[] {
  const names = list?.split(",") ?? known;
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) throw new ReleaseError(`${flag}: "${unknown}" is not one of ${known.join(", ")}`);
  return known.filter((name) => names.includes(name));
}

function nodeOf(value: string): [string, string] {
  const [, name = "", path = ""] = /^(\w+)=(.+)$/.exec(value) ?? [];
  if (!architectureNames.includes(name))
    throw new ReleaseError(`--node: expected ARCH=PATH, where ARCH is one of ${architectureNames.join(", ")}`);
  return [name, resolve(path)];
}
