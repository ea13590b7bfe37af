/** etcdctl get, and its line in a transaction. */
import { command, CommandError, ExitCode, integer, text, truth } from "../cli/index.js";
import type { Call, Values } from "../cli/index.js";
import {
  decodeRangeResponse,
  decodeRangeStreamResponse,
  encodeRangeRequest,
  encodeRangeResponse,
} from "../../proto/index.js";
import { newRangeResponse, SortOrder, SortTarget, RangeResponseDescriptor } from "../../proto/index.js";
import type { RangeRequestInit, RangeResponse } from "../../proto/index.js";
import { wholeMessage, type Display } from "./display.js";
import { keyRange } from "./range.js";
import { failing, Session } from "./session.js";
import { showTree, treeFlag, type TreeOptions } from "./tree.js";

const orders = { ASCEND: SortOrder.ASCEND, DESCEND: SortOrder.DESCEND };
const targets = {
  CREATE: SortTarget.CREATE,
  KEY: SortTarget.KEY,
  MODIFY: SortTarget.MOD,
  VALUE: SortTarget.VALUE,
  VERSION: SortTarget.VERSION,
};

export const consistencyFlag = text("Linearizable(l) or Serializable(s)", "l", { choices: ["l", "s"] });

export const getFlags = {
  consistency: consistencyFlag,
  order: text("Order of results; ASCEND or DESCEND (ASCEND by default)", "", { choices: Object.keys(orders) }),
  "sort-by": text("Sort target; CREATE, KEY, MODIFY, VALUE, or VERSION", "", { choices: Object.keys(targets) }),
  limit: integer("Maximum number of results"),
  prefix: truth("Get keys with matching prefix"),
  "from-key": truth("Get keys that are greater than or equal to the given key using byte compare"),
  rev: integer("Specify the kv revision"),
  "keys-only": truth("Get only the keys"),
  "count-only": truth("Get only the count"),
  "print-value-only": truth('Only write values when using the "simple" output format'),
  "min-create-rev": integer("Minimum create revision"),
  "max-create-rev": integer("Maximum create revision"),
  "min-mod-rev": integer("Minimum modification revision"),
  "max-mod-rev": integer("Maximum modification revision"),
  stream: truth("Use the RangeStream RPC"),
};

/** Whether a read need not ask a quorum. */
export function isSerializable(consistency: string): boolean {
  if (consistency === "s" || consistency === "l") return consistency === "s";
  throw new CommandError(ExitCode.BadFeature, `unknown consistency flag ${JSON.stringify(consistency)}`);
}

export function getRequest(args: readonly string[], flags: Values<typeof getFlags>): RangeRequestInit {
  const [key, rangeEnd] = args;
  const refuse = (text: string, code: number = ExitCode.BadArgs): never => {
    throw new CommandError(code, text);
  };
  if (key === undefined) return refuse("get command needs one argument as key and an optional argument as range_end");
  if (flags.prefix && flags["from-key"])
    refuse("`--prefix` and `--from-key` cannot be set at the same time, choose one");
  if (flags["keys-only"] && flags["count-only"])
    refuse("`--keys-only` and `--count-only` cannot be set at the same time, choose one");
  const serializable = isSerializable(flags.consistency);
  if (rangeEnd !== undefined && (flags.prefix || flags["from-key"]))
    refuse("too many arguments, only accept one argument when `--prefix` or `--from-key` is set");
  const order = chosen(orders, flags.order, "order");
  const target = chosen(targets, flags["sort-by"], "target") ?? SortTarget.KEY;
  for (const [what, min, max] of [
    ["Create", flags["min-create-rev"], flags["max-create-rev"]],
    ["Mod", flags["min-mod-rev"], flags["max-mod-rev"]],
  ] as const) {
    if (max > 0 && min > max) refuse(`getMin${what}Rev(=${min}) > getMax${what}Rev(=${max})`, ExitCode.BadFeature);
  }
  // Keys come in this order anyway; asked for it, a server would read them all before it applies the limit.
  const isByKey = target === SortTarget.KEY && order === SortOrder.ASCEND;
  return {
    ...keyRange(key, rangeEnd, flags),
    serializable,
    limit: flags.limit,
    revision: Math.max(0, flags.rev),
    sortOrder: isByKey ? SortOrder.NONE : (order ?? SortOrder.NONE),
    sortTarget: target,
    keysOnly: flags["keys-only"],
    countOnly: flags["count-only"],
    minCreateRevision: Math.max(0, flags["min-create-rev"]),
    maxCreateRevision: Math.max(0, flags["max-create-rev"]),
    minModRevision: Math.max(0, flags["min-mod-rev"]),
    maxModRevision: Math.max(0, flags["max-mod-rev"]),
  };
}

function chosen(table: Readonly<Record<string, number>>, given: string, what: string): number | undefined {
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

/** The usual forms of keys that were read. */
export function showKeys(display: Display, response: RangeResponse, answer: Uint8Array, isValueOnly = false): void {
  display.show({
    simple: () => getLines(display, response, isValueOnly),
    fields: () => getFieldLines(display, response),
    ...wholeMessage(RangeResponseDescriptor, response, answer),
  });
}

/** The pieces of a RangeStream as one answer. */
async function streamed(session: Session, request: Uint8Array): Promise<Uint8Array> {
  const client = await session.connect();
  const { deadline } = session;
  const stream = await client.open("/etcdserverpb.KV/RangeStream", { deadline });
  stream.send(request);
  stream.end();
  const whole = newRangeResponse();
  for await (const message of stream.messages()) {
    const piece = decodeRangeStreamResponse(message).rangeResponse;
    if (piece === undefined) continue;
    whole.header = piece.header ?? whole.header;
    for (const kv of piece.kvs) whole.kvs.push(kv);
    whole.more ||= piece.more;
    whole.count = piece.count || whole.count;
  }
  return encodeRangeResponse(whole);
}

const flagsOfTree = new Set(["consistency", "keys-only", "limit", "prefix", "rev"]);

function treeOptions({ flags, set }: Call<typeof getFlags>): TreeOptions {
  const other = Object.keys(getFlags).find((name) => set.isChanged(name) && !flagsOfTree.has(name));
  if (other !== undefined) throw new CommandError(ExitCode.BadArgs, `--${other} cannot be combined with --tree`);
  return { revision: Math.max(0, flags.rev), limit: flags.limit, serializable: isSerializable(flags.consistency) };
}

export const getCommand = command({
  use: "get [options] <key> [range_end]",
  short: "Gets the key or a range of keys",
  group: "kv",
  flags: getFlags,
  extensionFlags: treeFlag,
  run: async (call) => {
    if (call.set.values(treeFlag).tree) return showTree(call, treeOptions(call));
    const request = encodeRangeRequest(getRequest(call.args, call.flags));
    const session = await Session.of(call);
    const { display } = session;
    const answer = await failing(
      call.flags.stream ? streamed(session, request) : session.ask("/etcdserverpb.KV/Range", request, true),
    );
    if (call.flags["count-only"] && display.form !== "fields")
      throw new CommandError(ExitCode.BadArgs, "--count-only is only for `--write-out=fields`");
    const isValueOnly = call.flags["print-value-only"];
    if (isValueOnly && display.form !== "simple")
      throw new CommandError(ExitCode.BadArgs, "print-value-only is only for `--write-out=simple`");
    showKeys(display, decodeRangeResponse(answer), answer, isValueOnly);
  },
});
