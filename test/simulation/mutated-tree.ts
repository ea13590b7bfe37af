/** A copy of the compiled server and simulation to which mutations can be applied. */
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { addonFile, packageRoot } from "../../src/platform/base/index.js";
import { applyEdit, compiledPath, type Mutation } from "./mutation.js";

export class MutatedTree {
  /** Root of the copy. It is unique per process and purpose, so that several copies can be used concurrently. */
  readonly root: string;

  /**
   * Copies what the simulation needs or, with `forTests`, what any test needs. The copy is deleted by `remove` or when
   * the process exits.
   */
  constructor(purpose: string, { forTests = false } = {}) {
    this.root = join(packageRoot(), ".build", `${purpose}-${process.pid}`);
    process.on("exit", this.remove);
    const addons = relative(packageRoot(), dirname(addonFile()));
    mkdirSync(join(this.root, dirname(addons)), { recursive: true });
    const filter = (path: string): boolean => forTests || (!path.endsWith(".map") && !path.endsWith(".test.js"));
    const parts = forTests ? ["dist", "src", "test", "scripts", "tsconfig.json"] : ["dist/src", "dist/test/simulation"];
    for (const part of parts) cpSync(join(packageRoot(), part), join(this.root, part), { recursive: true, filter });
    for (const part of ["package.json", "node_modules", addons]) {
      if (existsSync(join(packageRoot(), part))) symlinkSync(join(packageRoot(), part), join(this.root, part));
    }
  }

  /** Returns the path of a test/simulation module in the copy. */
  simulationModule(name: string): string {
    return join(this.root, "dist", "test", "simulation", `${name}.js`);
  }

  /**
   * Applies the mutation's edits and returns a function that reverts them. Throws unless each edit matches exactly
   * once.
   */
  apply({ edits }: Mutation): () => void {
    const originals = new Map<string, string>();
    for (const each of edits) {
      const path = join(this.root, "dist", compiledPath(each));
      const text = readFileSync(path, "utf8");
      if (!originals.has(path)) originals.set(path, text);
      writeFileSync(path, applyEdit(text, each));
    }
    return () => {
      for (const [path, text] of originals) writeFileSync(path, text);
    };
  }

  readonly remove = (): void => {
    process.off("exit", this.remove);
    rmSync(this.root, { recursive: true, force: true });
  };
}
