/** etcdctl del. The txn command reuses its argument parsing and output. */
import { badArguments, boolFlag, command, printError, quoted, type Values } from "../cli/index.js";
import { kvRpc, type DeleteRangeRequestInit, type DeleteRangeResponse } from "../../proto/index.js";
import { formatted, type Display } from "./display.js";
import { keyRange } from "./range.js";
import { orFail, Session } from "./session.js";

export const delFlags = {
  prefix: boolFlag("delete keys with matching prefix"),
  "prev-kv": boolFlag("return deleted key-value pairs"),
  "from-key": boolFlag("delete keys that are greater than or equal to the given key using byte compare"),
  range: boolFlag("delete range of keys"),
};

const warningDelayMs = 2000;

export async function delRequest(
  args: readonly string[],
  flags: Values<typeof delFlags>,
): Promise<DeleteRangeRequestInit> {
  const [key, rangeEnd] = args;
  const fail = (text: string): never => {
    throw badArguments(text);
  };
  if (key === undefined || args.length > 2)
    return fail("del command needs one argument as key and an optional argument as range_end");
  if (flags.prefix && flags["from-key"]) fail("`--prefix` and `--from-key` cannot be set at the same time, choose one");
  if (rangeEnd !== undefined && (flags.prefix || flags["from-key"]))
    fail("too many arguments, only accept one argument when `--prefix` or `--from-key` is set");
  if (rangeEnd !== undefined && !flags.range) {
    printError(
      `Warning: Keys between ${quoted(key)} and ${quoted(rangeEnd)} will be deleted. Please interrupt the command within next 2 seconds to cancel. ` +
        "You can provide `--range` flag to avoid the delay.\n",
    );
    await new Promise((resolve) => setTimeout(resolve, warningDelayMs));
  }
  return { ...keyRange(key, rangeEnd, flags), prevKv: flags["prev-kv"] };
}

export function delLines(display: Display, { deleted, prevKvs }: DeleteRangeResponse): string {
  return `${deleted}\n${prevKvs.map((kv) => display.keyLines(kv)).join("")}`;
}

export function delFieldLines(display: Display, { header, deleted, prevKvs }: DeleteRangeResponse): string {
  return `${display.header(header)}"Deleted" : ${deleted}\n${prevKvs.map((kv) => display.keyFields("Prev", kv)).join("")}`;
}

export const delCommand = command({
  use: "del [options] <key> [range_end]",
  short: "Removes the specified key or range of keys [key, range_end)",
  group: "kv",
  flags: delFlags,
  run: async (invocation) => {
    const request = await delRequest(invocation.args, invocation.flags);
    const session = await Session.of(invocation);
    const { display } = session;
    const { response, formatters } = await orFail(session.callOnce(formatted(kvRpc.DeleteRange), request));
    display.show({
      simple: () => delLines(display, response),
      fields: () => delFieldLines(display, response),
      ...formatters,
    });
  },
});
