/**
 * Loads the compiled Raft code with its private fields turned into ordinary properties. The search can then
 * compare the complete state of two nodes, including fields that are added later.
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { build, type PluginBuild } from "esbuild";
import type { RawNode } from "../../src/raft/index.js";
import { applyEdit, compiledUrl, type Mutation } from "../simulation/mutation.js";

/** Renames each private member `#name` to `$name`. */
const withPlainFields = (text: string): string => text.replaceAll(/#(?=[a-z])/gi, "$$");

export async function loadTransparentRaft(edits: Mutation["edits"] = []): Promise<typeof RawNode> {
  const setup = (plugin: PluginBuild): void => {
    plugin.onResolve({ filter: /^\.\.\// }, ({ path, resolveDir }) => ({
      path: pathToFileURL(join(resolveDir, path)).href,
      external: true,
    }));
    plugin.onLoad({ filter: /\.js$/ }, ({ path }) => {
      const own = edits.filter((edit) => fileURLToPath(compiledUrl(edit)) === path);
      return { contents: withPlainFields(own.reduce(applyEdit, readFileSync(path, "utf8"))) };
    });
  };
  const { outputFiles } = await build({
    entryPoints: [fileURLToPath(new URL("../../src/raft/index.js", import.meta.url))],
    bundle: true,
    format: "esm",
    write: false,
    footer: { js: "//# sourceURL=transparent-raft.js" },
    plugins: [{ name: "plain-fields", setup }],
  });
  const { text } = outputFiles[0]!;
  assert.ok(!text.includes("this.#"), "a private field would hide state from the search");
  const loaded = (await import(`data:text/javascript,${encodeURIComponent(text)}`)) as { RawNode: typeof RawNode };
  return loaded.RawNode;
}

/** Fields that are constant, are scratch space, or list the objects of `$progress` again. */
const ignoredFields = new Set([
  "config",
  "logger",
  "$prng",
  "$budget",
  "$incomingIndexes",
  "$outgoingIndexes",
  "$ordered",
  "$incoming",
  "$outgoing",
]);

function serialize(value: unknown): string {
  if (typeof value !== "object" || value === null) return String(value);
  if (Array.isArray(value)) return `[${value.map(serialize).join()}]`;
  // Raft holds typed arrays, but no DataView.
  if (ArrayBuffer.isView(value)) return `<${(value as Uint8Array).join()}>`;
  if (value instanceof Map || value instanceof Set) return `(${[...value].map(serialize).sort().join()})`;
  let text = "{";
  for (const name in value) if (!ignoredFields.has(name)) text += `${serialize(Reflect.get(value, name))},`;
  return `${text}}`;
}

/** Returns a hash of everything that is reachable from `value`. */
export const fingerprint = (value: unknown): string => createHash("sha1").update(serialize(value)).digest("base64");
