/** Reads and prints the result of `etcdctl du`. */
import { bytesText } from "../../platform/base/index.js";
import { bytesOf, columnsText, CommandError, ExitCode, print, printable, printError, textOf } from "../cli/index.js";
import { caveatsOf, sumOf, UsageReader, type Usage, type UsageSummary } from "../usage/index.js";
import { base64 } from "./display.js";
import { orFail, type Session } from "./session.js";

/** Time limit unless --command-timeout is given. Its default is too short to scan an etcd. */
const timeoutMsDefault = 30_000;

interface DuOptions {
  readonly prefix: string;
  readonly separator: string;
  readonly depth: number;
  readonly limit: number;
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
    const { separator, history, serializable, limit } = this.#options;
    const query = { prefix, separator: bytesOf(separator), history, serializable, deadline: this.#deadline };
    const summary = await this.#reader.summary(query);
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
  const tree = new UsageTree(new UsageReader(client), options, deadline);
  await orFail(tree.add(bytesOf(options.prefix), 1));
  const isPartial = tree.isCutShort || tree.summaries.some((summary) => summary.isPartial);
  const caveats = [...new Set(tree.summaries.flatMap(caveatsOf))];
  if (tree.isCutShort) caveats.push("The time limit was reached, so the lower levels of some prefixes are missing.");
  const [top] = tree.summaries as [UsageSummary];
  print(format === "json" ? jsonOf(top, tree.rows, { isPartial, caveats }) : textTable(top, tree.rows));
  for (const caveat of caveats) printError(`Note: ${caveat}\n`);
  if (isPartial) throw new CommandError(ExitCode.Incomplete, "");
}

function jsonOf(
  { source, revision, hasHistory, isRestricted, isEstimate, total }: UsageSummary,
  rows: readonly Row[],
  more: object,
): string {
  const listed = rows.map(({ kind, prefix, ...row }) => ({
    kind,
    name: printable(textOf(prefix)),
    prefix: base64(prefix),
    ...row,
  }));
  return `${JSON.stringify({ source, revision, hasHistory, isRestricted, isEstimate, ...more, total, rows: listed })}\n`;
}

function textTable({ hasHistory, isEstimate, isPartial, source, total }: UsageSummary, rows: readonly Row[]): string {
  const cells = (name: string, { keys, bytes, oldRevisions, oldBytes }: Usage, sign: string): string[] => [
    name,
    String(keys),
    sign + bytesText(bytes),
    ...(hasHistory ? [String(oldRevisions), (oldBytes > 0 ? "~" : "") + bytesText(oldBytes)] : []),
  ];
  const labels = { other: "(other prefixes)", ungrouped: "(keys at this level)" };
  const lines = rows.map((row) => {
    const name = row.kind === "prefix" ? printable(textOf(row.prefix)) : labels[row.kind];
    return cells("  ".repeat(row.depth - 1) + name, row, row.isEstimate ? "~" : "");
  });
  const totalSign = isPartial && source === "scan" ? ">" : isEstimate ? "~" : "";
  const titles = ["prefix", "keys", "size", ...(hasHistory ? ["old revisions", "old size"] : [])];
  return columnsText(titles, [...lines, cells("total", total, totalSign)], Infinity);
}
