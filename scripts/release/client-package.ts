/** Writes the standalone package of the client library. It has no dependencies, native code or install script. */
import { cpSync } from "node:fs";
import { join } from "node:path";
import { libraryDir } from "../library/entries.js";
import { jsonText, readJson, root, writeFile, writeLicense } from "./host.js";

export const clientPackageName = "etcd-ts-client";

const readme = `# ${clientPackageName}

An etcd client for Node.js, Bun and Deno, with resumable watches, sessions, fenced locks and leader election. It is the
\`etcd-ts/client\` module of the etcd-ts project, whose docs/client-library.md is its guide. The type declarations
document each call.

\`\`\`ts
import { connect } from "${clientPackageName}";

await using etcd = await connect({ endpoints: "localhost:2379" });
await etcd.put("greeting", "hello");
console.log((await etcd.get("greeting"))?.value);
\`\`\`
`;

export function writeClientPackage(directory: string): void {
  const { version, license } = readJson<{ version: string; license: string }>(join(root, "package.json"));
  const manifest = {
    name: clientPackageName,
    version,
    description: "An etcd client with resumable watches, sessions, fenced locks and leader election",
    license,
    type: "module",
    sideEffects: false,
    // For resolvers that do not read `exports`.
    main: "./client.cjs",
    types: "./client.d.ts",
    exports: {
      ".": { "module-sync": "./client.js", import: "./client.js", require: "./client.cjs" },
      "./package.json": "./package.json",
    },
    engines: { node: ">=20.4" },
  };
  writeFile(join(directory, "package.json"), jsonText(manifest));
  writeFile(join(directory, "README.md"), readme);
  writeLicense(directory);
  for (const extension of ["js", "cjs", "d.ts", "d.cts"])
    cpSync(join(libraryDir, `client.${extension}`), join(directory, `client.${extension}`));
}
