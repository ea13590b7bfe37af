/** A copy of the compiled server and simulation to which mutations can be applied. */
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { packageRoot } from "../../src/platform/base/index.js";
import { compiledPath, type Mutation } from "./mutation.js";

const compiled = fileURLToPath(new URL("../../", import.meta.url));

export class MutatedTree {
  /** Root of the copy. It is unique per process and purpose, so that several copies can be used concurrently. */
  readonly root: string;

  /** Copies the compiled output. The copy is deleted by `remove` or when the process exits. */
  constructor(purpose: string) {
    this.root = join(packageRoot(), ".build", `${purpose}-${process.pid}`);
    process.on("exit", () => this.remove());
    mkdirSync(this.root, { recursive: true });
    const filter = (path: string): boolean => !path.endsWith(".map") && !path.endsWith(".test.js");
    for (const part of ["src", "test/simulation"]) {
      cpSync(join(compiled, part), join(this.root, part), { recursive: true, filter });
    }
    for (const part of ["package.json", "node_modules", "native"]) {
      if (existsSync(join(packageRoot(), part))) symlinkSync(join(packageRoot(), part), join(this.root, part));
    }
  }

  /** Returns the path of a test/simulation module in the copy. */
  simulationModule(name: string): string {
    return join(this.root, "test", "simulation", `${name}.js`);
  }

  /**
   * Applies the mutation's edits and returns a function that reverts them. Throws unless each edit matches exactly
   * once.
   */
  apply({ name, edits }: Mutation): () => void {
    const originals = new Map<string, string>();
    for (const each of edits) {
      const { file, find, replace } = each;
      const path = join(this.root, compiledPath(each));
      const text = readFileSync(path, "utf8");
      if (!originals.has(path)) originals.set(path, text);
      if (text.split(find).length !== 2)
        throw new Error(`${name}: ${file} must contain exactly one occurrence of: ${find}`);
      writeFileSync(
        path,
        text.replace(find, () => replace),
      );
    }
    return () => {
      for (const [path, text] of originals) writeFileSync(path, text);
    };
  }

  remove(): void {
    rmSync(this.root, { recursive: true, force: true });
  }
}
