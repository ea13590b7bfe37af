/**
 * Builds `etcd-ts/client` and `etcd-ts/testing` in dist/library/: for each, one ES module and one declaration file. The
 * CommonJS copies are for loaders that cannot require an ES module, such as Jest's.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { build, type BuildOptions, type Plugin } from "esbuild";
import { packageRoot } from "../../src/platform/base/index.js";
import { readDeclarations, type Declaration } from "./declarations.js";
import { clientEntry, entries, libraryDir, testingEntry } from "./entries.js";

/** Leaves out modules that an index.ts re-exports but the library does not use, and keeps the client external. */
function importsPlugin(extension: string): Plugin {
  return {
    name: "imports",
    setup: (bundler) => {
      bundler.onResolve({ filter: /\/client\/library\/index\.js$/ }, () => ({
        path: `./client${extension}`,
        external: true,
      }));
      bundler.onResolve({ filter: /^[^./]/ }, ({ path }) => ({ path, external: true, sideEffects: false }));
      bundler.onResolve({ filter: /^\./ }, ({ path, resolveDir }) => ({
        path: join(resolveDir, path.replace(/\.js$/, ".ts")),
        sideEffects: false,
      }));
    },
  };
}

const commonJs: BuildOptions = {
  format: "cjs",
  supported: { "dynamic-import": false },
  define: { "import.meta.url": "moduleUrl" },
  banner: { js: '"use strict";\nconst moduleUrl = require("node:url").pathToFileURL(__filename).href;' },
};

function bundle(source: string, name: string, extension: ".js" | ".cjs"): Promise<unknown> {
  return build({
    absWorkingDir: packageRoot(),
    entryPoints: [join(packageRoot(), source)],
    outfile: join(libraryDir, name + extension),
    bundle: true,
    platform: "node",
    target: "node20",
    logLevel: "warning",
    plugins: [importsPlugin(extension)],
    ...(extension === ".js" ? { format: "esm" } : commonJs),
  });
}

function declarationFile(own: readonly Declaration[], imported: readonly Declaration[], extension: string): string {
  const code = own.map((each) => each.code).join("\n");
  const used = imported.map(({ name }) => name).filter((name) => new RegExp(`\\b${name}\\b`).test(code));
  const imports = used.length === 0 ? "" : `import type { ${used.join(", ")} } from "./client${extension}";\n`;
  const libraries = ["es2022", "esnext.disposable"].map((name) => `/// <reference lib="${name}" />\n`).join("");
  return `${libraries}${imports}\n${own.map(({ comment, code }) => `${comment}${code}\n`).join("\n")}`;
}

export async function buildLibrary(): Promise<void> {
  const extensions = [".js", ".cjs"] as const;
  await Promise.all([
    ...entries.flatMap(({ name, directory }) => extensions.map((each) => bundle(`${directory}/index.ts`, name, each))),
    bundle(`${testingEntry.directory}/peer-proxy.worker.ts`, "peer-proxy.worker", ".js"),
  ]);
  const declarations = readDeclarations();
  for (const [entry, own] of declarations) {
    const imported = entry === clientEntry ? [] : declarations.get(clientEntry)!;
    writeFileSync(join(libraryDir, `${entry.name}.d.ts`), declarationFile(own, imported, ".js"));
    writeFileSync(join(libraryDir, `${entry.name}.d.cts`), declarationFile(own, imported, ".cjs"));
  }
}
