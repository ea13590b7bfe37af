/**
 * Maps lines of a bundle back to source lines, for log output and stack traces. scripts/bundle.ts writes a table
 * `x.js.lines` next to each bundle `x.js`. Unbundled code has no table and is reported by its compiled location.
 *
 * Node's source map support would add 30 ms to startup and several MiB to each thread, although only a few lines are
 * ever looked up.
 */
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

/** A source file and a 1-based line number. */
export interface SourceLocation {
  /** Path relative to the package root, such as "src/raft/node.ts". */
  readonly file: string;
  readonly line: number;
}

/** Maps runs of lines that are consecutive in both the bundle and the source. */
interface LineTable {
  readonly files: readonly string[];
  /**
   * Three numbers per run, sorted by the first: the run's first line in the bundle, an index into `files`, and its
   * first line in that file.
   */
  readonly runs: readonly number[];
}

/**
 * Builds the table for a bundle whose line i + 1 comes from `locations[i]`. A null location (a line without a source)
 * extends the preceding run.
 */
export function lineTable(locations: readonly (SourceLocation | null)[]): LineTable {
  const files: string[] = [];
  const runs: number[] = [];
  let next: SourceLocation | null = null;
  for (const [i, location] of locations.entries()) {
    const startsRun = location !== null && (location.file !== next?.file || location.line !== next.line);
    if (startsRun) {
      if (!files.includes(location.file)) files.push(location.file);
      runs.push(i + 1, files.indexOf(location.file), location.line);
    }
    next = location ?? next;
    if (next !== null) next = { file: next.file, line: next.line + 1 };
  }
  return { files, runs };
}

/** Returns the source location of a bundle line, or null if the line precedes the first run. */
export function findLine({ files, runs }: LineTable, line: number): SourceLocation | null {
  let [low, high] = [0, runs.length / 3];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (runs[middle * 3]! <= line) low = middle + 1;
    else high = middle;
  }
  if (low === 0) return null;
  const [first, file, sourceLine] = runs.slice((low - 1) * 3, low * 3) as [number, number, number];
  return { file: files[file]!, line: sourceLine + line - first };
}

const tables = new Map<string, LineTable | null>();

function tableOf(path: string): LineTable | null {
  const cached = tables.get(path);
  if (cached !== undefined) return cached;
  let table: LineTable | null = null;
  try {
    table = JSON.parse(readFileSync(`${path}.lines`, "utf8")) as LineTable;
  } catch {
    // The file is not a bundle, so its own location is used.
  }
  tables.set(path, table);
  return table;
}

/** Returns the source location of a line of running code. `file` is a path or a file: URL. */
export function sourceLocation(file: string, line: number): SourceLocation {
  const path = file.startsWith("file:") ? fileURLToPath(file) : file;
  const table = tableOf(path);
  return (table === null ? null : findLine(table, line)) ?? { file: path, line };
}

/** Rewrites a stack trace to use source locations. */
export function sourceStack(stack: string): string {
  return stack.replace(
    /(?<=[\s(])(file:\/\/[^\s()]+|\/[^\s()]+):(\d+):\d+(?=\)?$)/gm,
    (_, file: string, line: string) => {
      const location = sourceLocation(file, Number(line));
      return `${location.file}:${location.line}`;
    },
  );
}
