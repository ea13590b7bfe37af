/** etcdctl del. The txn command reuses its argument parsing and output. */
import { badArguments, boolFlag, command, printError, quoted, type Values } from "../cli/index.js";
import { kvRpc, type DeleteRangeRequestInit, type DeleteRangeResponse } from "../../proto/index.js";
import { formatted, type Display } from "./display.js";
import { keyRange } from "./range.js";
import { orFail, Session } from "./session.js";

export const delFlags = {
  prefix: boolFlag("Delete every key that starts with <key>"),
  "prev-kv": boolFlag("Also print the keys and values that were deleted"),
  "from-key": boolFlag("Delete <key> and every key that sorts after it"),
  range: boolFlag("Confirm that two arguments mean a range. Without it, del warns and waits for 2 seconds"),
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
  use: "del <key> [range_end]",
  short: "Deletes one key, a prefix or a range",
  long: `Deletes one key, a prefix or a range.

It prints the number of deleted keys. A range includes <key> and excludes <range_end>.`,
  examples: {
    "Delete a key and show its last value": "etcdctl del config/color --prev-kv",
    "Delete everything under a prefix": "etcdctl del cache/ --prefix",
    "Delete the keys from log/2024 up to, but not including, log/2025": "etcdctl del --range log/2024 log/2025",
  },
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
