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
import { EntryBatch, Fifo } from "../../src/platform/base/index.js";
import type { RaftNode } from "../../src/raft/index.js";
import { applyEdit, compiledUrl, type Mutation } from "../simulation/mutation.js";

/** Renames each private member `#name` to `$name`. */
const withPlainFields = (text: string): string => text.replaceAll(/#(?=[a-z])/gi, "$$");

export async function loadTransparentRaft(edits: Mutation["edits"] = []): Promise<typeof RaftNode> {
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
  const loaded = (await import(`data:text/javascript,${encodeURIComponent(text)}`)) as { RaftNode: typeof RaftNode };
  return loaded.RaftNode;
}

/** Fields that are constant, lead to the host, or are scratch space. */
const ignoredField = /^\$?(?:settings|ports|logger)$|scratch/i;

const classNames = new WeakMap<object, string>();

/** Returns the name of a class. Throws if it has private fields, as one from outside `src/raft/` may. */
function nameOf(constructor: { readonly name: string; toString(): string }): string {
  if (!classNames.has(constructor)) {
    assert.ok(!constructor.toString().includes("this.#"), `${constructor.name} would hide state from the search`);
    classNames.set(constructor, constructor.name);
  }
  return classNames.get(constructor)!;
}

/** `seen` numbers the instances of classes, which may refer to each other. Everything else is compared by value. */
function serialize(value: unknown, seen: Map<object, number>): string {
  assert.ok(typeof value !== "function", "a closure would hide state from the search");
  if (typeof value !== "object" || value === null) return String(value);
  if (Array.isArray(value)) return `[${value.map((each) => serialize(each, seen)).join()}]`;
  if (value instanceof Fifo)
    return serialize(
      Array.from({ length: value.length }, (_, i): unknown => value.at(i)),
      seen,
    );
  // Raft holds typed arrays, but no DataView.
  if (ArrayBuffer.isView(value)) return `<${(value as Uint8Array).join()}>`;
  if (value instanceof Map || value instanceof Set)
    return `(${Array.from(value, (each) => serialize(each, seen))
      .sort()
      .join()})`;
  let text = "{";
  if (value.constructor !== Object && value.constructor !== EntryBatch) {
    if (seen.has(value)) return `@${seen.get(value)}`;
    seen.set(value, seen.size);
    text += nameOf(value.constructor);
  }
  for (const name in value) if (!ignoredField.test(name)) text += `${serialize(Reflect.get(value, name), seen)},`;
  return `${text}}`;
}

/** Returns a hash of everything that is reachable from `value`. */
export const fingerprint = (value: unknown): string =>
  createHash("sha1").update(serialize(value, new Map())).digest("base64");
