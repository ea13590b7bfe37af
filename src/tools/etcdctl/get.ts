/** etcdctl get. The txn command reuses its argument parsing and output. */
import { badArguments, command, CommandError, ExitCode, intFlag, stringFlag, boolFlag } from "../cli/index.js";
import type { Invocation, Values } from "../cli/index.js";
import { encodeRangeResponse, kvRpc } from "../../proto/index.js";
import { newRangeResponse, SortOrder, SortTarget, RangeResponseDescriptor } from "../../proto/index.js";
import type { RangeRequestInit, RangeResponse } from "../../proto/index.js";
import { formatted, messageFormatters, type Display, type Formatted } from "./display.js";
import { keyRange } from "./range.js";
import { orFail, Session } from "./session.js";
import { showTree, treeFlag, type TreeOptions } from "./tree.js";

const orders = { ASCEND: SortOrder.ASCEND, DESCEND: SortOrder.DESCEND };
const targets = {
  CREATE: SortTarget.CREATE,
  KEY: SortTarget.KEY,
  MODIFY: SortTarget.MOD,
  VALUE: SortTarget.VALUE,
  VERSION: SortTarget.VERSION,
};

export const consistencyFlag = stringFlag(
  "l (linearizable) sees every completed write; s (serializable) needs no quorum, but may be stale",
  "l",
  { choices: ["l", "s"] },
);

export const getFlags = {
  consistency: consistencyFlag,
  order: stringFlag("Sort direction: ASCEND, which is the default, or DESCEND", "", { choices: Object.keys(orders) }),
  "sort-by": stringFlag(
    "Field to sort by: KEY, which is the default, VALUE, VERSION, or the CREATE or MODIFY revision",
    "",
    { choices: Object.keys(targets) },
  ),
  limit: intFlag("Return at most this many keys. 0 means all"),
  prefix: boolFlag("Read every key that starts with <key>"),
  "from-key": boolFlag("Read <key> and every key that sorts after it"),
  rev: intFlag("Read the keys as they were at this revision. 0 means the current one"),
  "keys-only": boolFlag("Leave out the values"),
  "count-only": boolFlag("Count the matching keys without reading them. Requires -w fields"),
  "print-value-only": boolFlag("Leave out the keys. Requires -w simple"),
  "min-create-rev": intFlag("Skip keys that were created before this revision"),
  "max-create-rev": intFlag("Skip keys that were created after this revision"),
  "min-mod-rev": intFlag("Skip keys that last changed before this revision"),
  "max-mod-rev": intFlag("Skip keys that last changed after this revision"),
  stream: boolFlag("Fetch the result in chunks, so that it can exceed the size limit of one response"),
};

/** Parses --consistency. Returns true for a serializable read, which does not need a quorum. */
export function isSerializable(consistency: string): boolean {
  if (consistency === "s" || consistency === "l") return consistency === "s";
  throw new CommandError(ExitCode.BadFeature, `unknown consistency flag ${JSON.stringify(consistency)}`);
}

export function getRequest(args: readonly string[], flags: Values<typeof getFlags>): RangeRequestInit {
  const [key, rangeEnd] = args;
  const fail = (text: string, code: number = ExitCode.BadArgs): never => {
    throw new CommandError(code, text);
  };
  if (key === undefined) return fail("get command needs one argument as key and an optional argument as range_end");
  if (flags.prefix && flags["from-key"]) fail("`--prefix` and `--from-key` cannot be set at the same time, choose one");
  if (flags["keys-only"] && flags["count-only"])
    fail("`--keys-only` and `--count-only` cannot be set at the same time, choose one");
  const serializable = isSerializable(flags.consistency);
  if (rangeEnd !== undefined && (flags.prefix || flags["from-key"]))
    fail("too many arguments, only accept one argument when `--prefix` or `--from-key` is set");
  const order = parseSortOption(orders, flags.order, "order");
  const target = parseSortOption(targets, flags["sort-by"], "target") ?? SortTarget.KEY;
  for (const [what, min, max] of [
    ["Create", flags["min-create-rev"], flags["max-create-rev"]],
    ["Mod", flags["min-mod-rev"], flags["max-mod-rev"]],
  ] as const) {
    if (max > 0 && min > max) fail(`getMin${what}Rev(=${min}) > getMax${what}Rev(=${max})`, ExitCode.BadFeature);
  }
  // Keys are returned in this order anyway. Requesting it explicitly would make a server read all keys before applying
  // the limit.
  const isByKey = target === SortTarget.KEY && order === SortOrder.ASCEND;
  // Without an explicit order, etcd applies the limit before it sorts.
  const defaultOrder = target !== SortTarget.KEY && flags.limit > 0 ? SortOrder.ASCEND : SortOrder.NONE;
  return {
    ...keyRange(key, rangeEnd, flags),
    serializable,
    limit: flags.limit,
    revision: Math.max(0, flags.rev),
    sortOrder: isByKey ? SortOrder.NONE : (order ?? defaultOrder),
    sortTarget: target,
    keysOnly: flags["keys-only"],
    countOnly: flags["count-only"],
    minCreateRevision: Math.max(0, flags["min-create-rev"]),
    maxCreateRevision: Math.max(0, flags["max-create-rev"]),
    minModRevision: Math.max(0, flags["min-mod-rev"]),
    maxModRevision: Math.max(0, flags["max-mod-rev"]),
  };
}

function parseSortOption(table: Readonly<Record<string, number>>, given: string, what: string): number | undefined {
  const found = table[given.toUpperCase()];
  if (found === undefined && given !== "") throw new CommandError(ExitCode.BadFeature, `bad sort ${what} ${given}`);
  return found;
}

export function getLines(display: Display, { kvs }: RangeResponse, isValueOnly = false): string {
  return kvs.map((kv) => display.keyLines(kv, isValueOnly)).join("");
}

export function getFieldLines(display: Display, { header, kvs, more, count }: RangeResponse): string {
  return `${display.header(header)}${kvs.map((kv) => display.keyFields("", kv)).join("")}"More" : ${more}\n"Count" : ${count}\n`;
}

/** Prints a range response in the selected output format. */
export function showKeys(
  display: Display,
  { response, formatters }: Formatted<RangeResponse>,
  isValueOnly = false,
): void {
  display.show({
    simple: () => getLines(display, response, isValueOnly),
    fields: () => getFieldLines(display, response),
    ...formatters,
  });
}

/** Adds the formatters to a response that etcdctl has assembled itself. */
export function formatRange(response: RangeResponse): Formatted<RangeResponse> {
  return { response, formatters: messageFormatters(RangeResponseDescriptor, response, encodeRangeResponse(response)) };
}

/** Calls RangeStream and merges its chunks into one response. */
async function readRangeStream(session: Session, request: RangeRequestInit): Promise<Formatted<RangeResponse>> {
  const { path, encode, decode } = kvRpc.RangeStream;
  const client = await session.connect();
  const { deadline } = session;
  const merged = newRangeResponse();
  for await (const message of client.serverStream(path, encode(request), { deadline })) {
    const chunk = decode(message).rangeResponse;
    if (chunk === undefined) continue;
    merged.header = chunk.header ?? merged.header;
    for (const kv of chunk.kvs) merged.kvs.push(kv);
    merged.more ||= chunk.more;
    merged.count = chunk.count || merged.count;
  }
  return formatRange(merged);
}

const flagsAllowedWithTree = new Set(["consistency", "keys-only", "limit", "prefix", "rev"]);

function treeOptions({ flags, flagSet }: Invocation<typeof getFlags>): TreeOptions {
  const other = Object.keys(getFlags).find((name) => flagSet.isChanged(name) && !flagsAllowedWithTree.has(name));
  if (other !== undefined) throw badArguments(`--${other} cannot be combined with --tree`);
  return { revision: Math.max(0, flags.rev), limit: flags.limit, serializable: isSerializable(flags.consistency) };
}

export const getCommand = command({
  use: "get <key> [range_end]",
  short: "Reads one key, a prefix or a range",
  long: `Reads one key, a prefix or a range.

Each key and each value is printed on a line of its own. A range includes <key> and excludes <range_end>.
If no key matches, the output is empty and the exit code is 0.`,
  examples: {
    "Print only the value of a key": "etcdctl get config/color --print-value-only",
    "List the keys under a prefix": "etcdctl get config/ --prefix --keys-only",
    "Count all keys": 'etcdctl get "" --prefix --count-only -w fields',
    "Show the five keys that changed last": 'etcdctl get "" --prefix --sort-by MODIFY --order DESCEND --limit 5',
  },
  group: "kv",
  flags: getFlags,
  extensionFlags: treeFlag,
  run: async (invocation) => {
    if (invocation.flagSet.values(treeFlag).tree) return showTree(invocation, treeOptions(invocation));
    const request = getRequest(invocation.args, invocation.flags);
    const session = await Session.of(invocation);
    const { display } = session;
    const result = await orFail(
      invocation.flags.stream ? readRangeStream(session, request) : session.callOnce(formatted(kvRpc.Range), request),
    );
    if (invocation.flags["count-only"] && display.format !== "fields")
      throw badArguments("--count-only is only for `--write-out=fields`");
    const isValueOnly = invocation.flags["print-value-only"];
    if (isValueOnly && display.format !== "simple")
      throw badArguments("print-value-only is only for `--write-out=simple`");
    showKeys(display, result, isValueOnly);
  },
});
