/** Extracts the declarations that an entry point exports, with their doc comments, from the output of tsc. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { packageRoot } from "../../src/platform/base/index.js";
import { entries, type Entry } from "./entries.js";

export interface Declaration {
  readonly name: string;
  /** The doc comment with its delimiters and final newline, or "". */
  readonly comment: string;
  readonly code: string;
}

const exportList = /^export (?:type )?\{([^}]*)\} from "([^"]+)\.js";/gm;
/** tsc indents everything within a declaration, so one ends before the next line that starts a comment or statement. */
const declaration =
  /^(\/\*\*(?:(?!\*\/)[^])*\*\/\n)?(export (?:declare )?(?:class|const|function|interface|type) (\w+)[^]*?)\n(?=[/a-z]|(?![^]))/gm;

/** Returns the declarations of each entry point, in the order of its index.ts. */
export function readDeclarations(): Map<Entry, Declaration[]> {
  const root = packageRoot();
  const dir = mkdtempSync(join(tmpdir(), "etcd-ts-declarations-"));
  try {
    const compilerOptions = {
      declaration: true,
      emitDeclarationOnly: true,
      removeComments: false,
      sourceMap: false,
      noCheck: true,
      outDir: dir,
      typeRoots: [join(root, "node_modules", "@types")],
    };
    const include = entries.map(({ directory }) => join(root, directory, "index.ts"));
    writeFileSync(
      join(dir, "tsconfig.json"),
      JSON.stringify({ extends: join(root, "tsconfig.json"), compilerOptions, include }),
    );
    execFileSync(process.execPath, [join(root, "node_modules", "typescript", "bin", "tsc"), "-p", dir], {
      stdio: [0, 2, 2],
    });
    return new Map(entries.map((entry) => [entry, exportsOf(join(dir, entry.directory))]));
  } finally {
    rmSync(dir, { recursive: true });
  }
}

function exportsOf(dir: string): Declaration[] {
  const read = (module: string): string => readFileSync(join(dir, `${module}.d.ts`), "utf8");
  return [...read("index").matchAll(exportList)].flatMap(([, list, module]) => {
    const names = list!.match(/\w+/g)!;
    const all = [...read(module!).matchAll(declaration)];
    const found = all.map(([, comment = "", code, name]) => ({ name: name!, comment, code: code! }));
    const missing = names.find((name) => !found.some((each) => each.name === name));
    if (missing !== undefined) throw new Error(`cannot find the declaration of ${missing} in ${module}`);
    return found.filter(({ name }) => names.includes(name));
  });
}
