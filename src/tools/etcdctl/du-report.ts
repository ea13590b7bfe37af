/** Reads and prints the result of `etcdctl du`. */
import { bytesText } from "../../platform/base/index.js";
import { bytesOf, columnsText, CommandError, ExitCode, print, printable, printError, textOf } from "../cli/index.js";
import {
  caveatsOf,
  remainderText,
  sumOf,
  UsageReader,
  weightOf,
  type Usage,
  type UsageSummary,
} from "../usage/index.js";
import { base64 } from "./display.js";
import { orFail, type Session } from "./session.js";

/** Time limit unless --command-timeout is given. Its default is too short to scan an etcd. */
const timeoutMsDefault = 30_000;

interface DuOptions {
  readonly prefix: string;
  readonly separator: string;
  readonly depth: number;
  readonly limit: number;
  readonly keys: number;
  readonly history: boolean;
  readonly serializable: boolean;
}

interface Row extends Usage {
  /** "other" sums the prefixes beyond --limit, and "ungrouped" the keys without a further separator. */
  readonly kind: "prefix" | "other" | "ungrouped";
  readonly prefix: Uint8Array;
  readonly depth: number;
  readonly isEstimate: boolean;
}

class UsageTree {
  readonly rows: Row[] = [];
  readonly summaries: UsageSummary[] = [];
  /** Whether time ran out before all levels were read. */
  isCutShort = false;
  readonly #reader: UsageReader;
  readonly #options: DuOptions;
  readonly #deadline: number;

  constructor(reader: UsageReader, options: DuOptions, deadline: number) {
    this.#reader = reader;
    this.#options = options;
    this.#deadline = deadline;
  }

  /** Adds the rows for the contents of a prefix. */
  async add(prefix: Uint8Array, depth: number): Promise<void> {
    const { separator, history, serializable, limit, keys } = this.#options;
    const query = { prefix, separator: bytesOf(separator), history, serializable, deadline: this.#deadline };
    const summary = await this.#reader.summary({ ...query, largest: depth === 1 && history ? keys : 0 });
    this.summaries.push(summary);
    const shown = summary.children.slice(0, limit || Infinity);
    for (const child of shown) {
      this.rows.push({ kind: "prefix", prefix: child.name, depth, isEstimate: child.isEstimate, ...sumOf([child]) });
      if (depth === this.#options.depth) continue;
      this.isCutShort ||= performance.now() >= this.#deadline;
      if (!this.isCutShort) await this.add(child.name, depth + 1);
    }
    const hidden = summary.children.slice(shown.length);
    const isEstimate = hidden.some((child) => child.isEstimate);
    if (hidden.length > 0) this.rows.push({ kind: "other", prefix, depth, isEstimate, ...sumOf(hidden) });
    const { ungrouped } = summary;
    // Below the first level, this row would only repeat its parent if there were no groups.
    if (ungrouped.keys + ungrouped.oldRevisions > 0 && (depth === 1 || shown.length > 0))
      this.rows.push({ kind: "ungrouped", prefix, depth, isEstimate: false, ...ungrouped });
  }
}

export async function showUsage(session: Session, options: DuOptions): Promise<void> {
  const { format } = session.display;
  if (format !== "simple" && format !== "json")
    throw new CommandError(ExitCode.BadFeature, `${format} not supported as output format`);
  // The first call to an etcd member is expected to fail, so failures are not logged.
  const client = await session.connect(session.endpoints, session.security, { onFailure: undefined });
  const deadline = session.isTimeoutGiven ? session.deadline : performance.now() + timeoutMsDefault;
  const [reader, prefix] = [new UsageReader(client), bytesOf(options.prefix)];
  const tree = new UsageTree(reader, options, deadline);
  await orFail(tree.add(prefix, 1));
  const inUseBytes = await reader.inUseBytes({ deadline });
  const isPartial = tree.isCutShort || tree.summaries.some((summary) => summary.isPartial);
  const caveats = [...new Set(tree.summaries.flatMap(caveatsOf))];
  if (tree.isCutShort) caveats.push("The time limit was reached, so the lower levels of some prefixes are missing.");
  const [top] = tree.summaries as [UsageSummary];
  const remainderBytes = inUseBytes && inUseBytes - weightOf(top.total);
  if (format === "json") print(jsonOf(top, tree.rows, { isPartial, caveats, inUseBytes, remainderBytes }));
  else print([...textTables(top, tree.rows), `${remainderText(top, prefix, inUseBytes)}\n`].join("\n"));
  for (const caveat of caveats) printError(`Note: ${caveat}\n`);
  if (isPartial) throw new CommandError(ExitCode.Incomplete, "");
}

function jsonOf(
  { source, revision, hasHistory, isRestricted, isEstimate, total, largestKeys }: UsageSummary,
  rows: readonly Row[],
  more: object,
): string {
  const listed = rows.map(({ kind, prefix, ...row }) => ({
    kind,
    name: printable(textOf(prefix)),
    prefix: base64(prefix),
    ...row,
  }));
  const keys = largestKeys.map((key) => ({
    name: printable(textOf(key.name)),
    key: base64(key.name),
    ...sumOf([key]),
  }));
  return `${JSON.stringify({ source, revision, hasHistory, isRestricted, isEstimate, ...more, total, rows: listed, largestKeys: keys })}\n`;
}

function textTables(summary: UsageSummary, rows: readonly Row[]): string[] {
  const { hasHistory, isEstimate, isPartial, source, total, largestKeys } = summary;
  const cells = (name: string, { keys, bytes, oldRevisions, oldBytes }: Usage, sign: string): string[] => [
    name,
    String(keys),
    sign + bytesText(bytes),
    ...(hasHistory ? [String(oldRevisions), bytesText(oldBytes)] : []),
  ];
  const labels = { other: "(other prefixes)", ungrouped: "(keys at this level)" };
  const lines = rows.map((row) => {
    const name = row.kind === "prefix" ? printable(textOf(row.prefix)) : labels[row.kind];
    return cells("  ".repeat(row.depth - 1) + name, row, row.isEstimate ? "~" : "");
  });
  const totalSign = isPartial && source === "scan" ? ">" : isEstimate ? "~" : "";
  const titles = ["prefix", "keys", "size", ...(hasHistory ? ["old revisions", "old size"] : [])];
  const prefixes = columnsText(titles, [...lines, cells("total", total, totalSign)], Infinity);
  const keys = largestKeys.map((key) => cells(printable(textOf(key.name)), key, "").toSpliced(1, 1));
  return keys.length === 0 ? [prefixes] : [prefixes, columnsText(["largest keys", ...titles.slice(2)], keys, Infinity)];
}
