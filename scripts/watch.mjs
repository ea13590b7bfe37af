/**
 * Watches source trees for edits.
 *
 * Each directory has its own watcher. On Linux, the recursive mode of `fs.watch` watches individual files, so it loses
 * a file that an editor saves by renaming, and it would also descend into cargo's build directory.
 */
import { readdirSync, statSync, watch } from "node:fs";
import { basename, join } from "node:path";

/** Events less than this far apart are reported as one edit. Saving a file usually causes several. */
const debounceMs = 50;

const isIgnored = (name) => name.startsWith(".") || name === "target" || name === "node_modules";

/** Calls `onEdit(path)` when a TypeScript or Rust source, a cargo manifest or a subdirectory changes. */
export function watchSources(directories, onEdit) {
  const watchers = new Map();
  let timer;

  function handleEvent(type, path) {
    if (isIgnored(basename(path))) return;
    // A directory that is created, deleted or replaced is reported as a rename.
    const isDirectory =
      type === "rename" && (watchers.has(path) || statSync(path, { throwIfNoEntry: false })?.isDirectory());
    if (isDirectory) watchTree(path);
    else if (!/\.(c?ts|rs|toml|lock)$/.test(path)) return;
    clearTimeout(timer);
    timer = setTimeout(() => onEdit(path), debounceMs);
  }

  function watchTree(directory) {
    watchers.get(directory)?.close();
    watchers.delete(directory);
    try {
      watchers.set(
        directory,
        watch(directory, (type, name) => handleEvent(type, join(directory, name ?? ""))),
      );
      for (const entry of readdirSync(directory, { withFileTypes: true })) {
        if (entry.isDirectory() && !isIgnored(entry.name)) watchTree(join(directory, entry.name));
      }
    } catch (error) {
      if (error.code !== "ENOENT" && error.code !== "ENOTDIR") throw error;
    }
  }

  for (const directory of directories) watchTree(directory);
}
