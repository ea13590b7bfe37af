/** Creates an installation of the built server in which the optional packages are missing. */
import { cpSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { packageRoot } from "./package-root.js";

/** Installs the package into `dir` with only its required dependencies. Returns the path of its `etcd` command. */
export const installWithoutOptional = (dir: string): string => {
  const manifest = readFileSync(join(packageRoot, "package.json"), "utf8");
  const { dependencies } = JSON.parse(manifest) as { dependencies: Record<string, string> };
  for (const path of ["package.json", "dist/bin", "dist/bundle", "dist/revision"]) {
    cpSync(join(packageRoot, path), join(dir, path), { recursive: true });
  }
  for (const path of ["native", ...Object.keys(dependencies).map((name) => join("node_modules", name))]) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    symlinkSync(join(packageRoot, path), join(dir, path));
  }
  return join(dir, "dist", "bin", "etcd");
};
