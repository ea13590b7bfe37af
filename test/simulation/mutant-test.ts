/** Runs the test that a mutation names, on a copy of the project. */
import { execFileSync, spawnSync } from "node:child_process";
import { dirname } from "node:path";
import type { MutatedTree } from "./mutated-tree.js";
import type { Mutation } from "./mutation.js";

/** Returns whether the test fails with the mutation. Throws if it also fails without it. */
export function isDetectedByTest(
  tree: MutatedTree,
  mutation: Mutation,
  { file, name }: NonNullable<Mutation["test"]>,
): boolean {
  // The enclosing repository ignores the copy, so git would list none of its files.
  const env = { ...process.env, GIT_CEILING_DIRECTORIES: dirname(tree.root) };
  const options = { cwd: tree.root, env, encoding: "utf8" } as const;
  const args = ["--test-reporter=tap", `--test-name-pattern=${name}`, `dist/${file}.test.js`];
  const updateBundles = (): void => {
    if (file.startsWith("test/e2e/")) execFileSync(process.execPath, ["dist/scripts/bundle.js"], options);
  };
  const { status, stdout, stderr } = spawnSync(process.execPath, args, options);
  if (status !== 0) throw new Error(`${file} fails without the mutation:\n${stdout}${stderr}`);
  const undo = tree.apply(mutation);
  updateBundles();
  const mutated = spawnSync(process.execPath, args, options);
  undo();
  updateBundles();
  // The exit code would also count a mutation that merely keeps the file from loading.
  return new RegExp(`^ *not ok .*${name}`, "m").test(mutated.stdout);
}
