/** etcdctl get --tree (an etcd-ts extension): shows keys as a directory tree, splitting them after each slash. */
import { badArguments, CommandError, ExitCode, painter, print, printable, textOf, boolFlag } from "../cli/index.js";
import type { Invocation, Flags, Paint } from "../cli/index.js";
import { base64 } from "./display.js";
import { keyRange } from "./range.js";
import { Session } from "./session.js";

export const treeFlag = { tree: boolFlag("Show all keys, or those with a prefix, as a tree") };

/** Output is collected up to this length, to save system calls. */
const bufferLengthMax = 1 << 16;

/** Splits a key into path segments that keep their slashes. */
export const segmentsOf = (key: string): string[] => key.split(/(?<=[^/]\/)/);

interface TreeNode {
  readonly name: string;
  readonly depth: number;
  /** Undefined for a directory that is not itself a key. */
  readonly key: Uint8Array | undefined;
}

/** Receives the nodes in depth-first order, and returns the text to print. */
interface TreeFormat {
  readonly start: string;
  node(node: TreeNode): string;
  end(hasMore: boolean): string;
}

const isDirectory = (name: string): boolean => name.endsWith("/");

const textFormat = (paint: Paint): TreeFormat => ({
  start: "",
  node: ({ name, depth }) =>
    `${"  ".repeat(depth)}${isDirectory(name) ? paint("blue", printable(name)) : printable(name)}\n`,
  end: () => "",
});

class JsonFormat implements TreeFormat {
  readonly start = '{"tree":[';
  /** Number of directories whose "children" are not closed yet. */
  #openCount = 0;
  #isListEmpty = true;

  node({ name, depth, key }: TreeNode): string {
    const separator = this.#isListEmpty && depth === this.#openCount ? "" : ",";
    const closing = "]}".repeat(this.#openCount - depth);
    this.#isListEmpty = isDirectory(name);
    this.#openCount = isDirectory(name) ? depth + 1 : depth;
    const fields = `"name":${JSON.stringify(printable(name))}${key === undefined ? "" : `,"key":"${base64(key)}"`}`;
    return `${closing}${separator}{${fields}${isDirectory(name) ? ',"children":[' : "}"}`;
  }

  end(hasMore: boolean): string {
    return `${"]}".repeat(this.#openCount)}],"more":${hasMore}}\n`;
  }
}

/** Returns the nodes that `key` adds after a key with the segments `previous`. Keys arrive in order. */
function newNodes(key: Uint8Array, segments: readonly string[], previous: readonly string[]): TreeNode[] {
  let shared = 0;
  while (shared < segments.length - 1 && segments[shared] === previous[shared]) shared++;
  return segments
    .map((name, depth) => ({ name, depth, key: depth === segments.length - 1 ? key : undefined }))
    .slice(shared);
}

export interface TreeOptions {
  /** Revision to read at, or 0 for the current revision. */
  readonly revision: number;
  /** Maximum number of keys, or 0 for no limit. */
  readonly limit: number;
  readonly serializable: boolean;
}

export async function showTree(invocation: Invocation<Flags>, { limit, ...read }: TreeOptions): Promise<void> {
  const [prefix = "", ...rest] = invocation.args;
  if (rest.length > 0) throw badArguments("get --tree accepts at most one prefix");
  const session = await Session.of(invocation);
  const { format: form } = session.display;
  if (form !== "simple" && form !== "json")
    throw new CommandError(ExitCode.BadFeature, `${form} not supported as output format`);
  const format = form === "json" ? new JsonFormat() : textFormat(painter(invocation.environment));
  const reader = await session.rangeReader();
  const range = keyRange(prefix, undefined, { prefix: true, "from-key": false });
  let output = format.start;
  let previous: readonly string[] = [];
  let count = 0;
  for await (const { key } of reader.keys({ ...range, ...read, keysOnly: true })) {
    if (++count > limit && limit > 0) break;
    const segments = segmentsOf(textOf(key));
    for (const node of newNodes(key, segments, previous)) output += format.node(node);
    previous = segments;
    if (output.length < bufferLengthMax) continue;
    print(output);
    output = "";
  }
  print(output + format.end(limit > 0 && count > limit));
}
