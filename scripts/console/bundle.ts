/** Builds the files of the console's page, which scripts/bundle.ts adds to dist/bundle/console/. */
import { join } from "node:path";
import { build, type OutputFile } from "esbuild";
import { packageRoot } from "../../src/platform/base/index.js";

/** The source maps are not served. The release reads from them which packages the page contains. */
export async function bundlePage(directory: string): Promise<OutputFile[]> {
  const source = join(packageRoot(), "src", "tools", "console", "browser");
  const { outputFiles } = await build({
    entryPoints: ["main.tsx", "index.html", "icon.svg"].map((name) => join(source, name)),
    outdir: directory,
    loader: { ".html": "copy", ".svg": "copy" },
    bundle: true,
    minify: true,
    target: "es2022",
    sourcemap: "external",
    sourcesContent: false,
    legalComments: "none",
    logLevel: "warning",
    write: false,
  });
  return outputFiles;
}
