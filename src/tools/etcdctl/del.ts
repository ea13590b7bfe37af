/** etcdctl del, and its line in a transaction. */
import { command, CommandError, ExitCode, printError, quoted, truth } from "../cli/index.js";
import type { Values } from "../cli/index.js";
import {
  decodeDeleteRangeResponse,
  DeleteRangeResponseDescriptor,
  encodeDeleteRangeRequest,
} from "../../proto/index.js";
import type { DeleteRangeRequestInit, DeleteRangeResponse } from "../../proto/index.js";
import { wholeMessage, type Display } from "./display.js";
import { keyRange } from "./range.js";
import { failing, Session } from "./session.js";

export const delFlags = {
  prefix: truth("delete keys with matching prefix"),
  "prev-kv": truth("return deleted key-value pairs"),
  "from-key": truth("delete keys that are greater than or equal to the given key using byte compare"),
  range: truth("delete range of keys"),
};

const warnedMs = 2000;

export async function delRequest(
  args: readonly string[],
  flags: Values<typeof delFlags>,
): Promise<DeleteRangeRequestInit> {
  const [key, rangeEnd] = args;
  const refuse = (text: string): never => {
    throw new CommandError(ExitCode.BadArgs, text);
  };
  if (key === undefined || args.length > 2)
    return refuse("del command needs one argument as key and an optional argument as range_end");
  if (flags.prefix && flags["from-key"])
    refuse("`--prefix` and `--from-key` cannot be set at the same time, choose one");
  if (rangeEnd !== undefined && (flags.prefix || flags["from-key"]))
    refuse("too many arguments, only accept one argument when `--prefix` or `--from-key` is set");
  if (rangeEnd !== undefined && !flags.range) {
    printError(
      `Warning: Keys between ${quoted(key)} and ${quoted(rangeEnd)} will be deleted. Please interrupt the command within next 2 seconds to cancel. ` +
        "You can provide `--range` flag to avoid the delay.\n",
    );
    await new Promise((resolve) => setTimeout(resolve, warnedMs));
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
  run: async (call) => {
    const request = encodeDeleteRangeRequest(await delRequest(call.args, call.flags));
    const session = await Session.of(call);
    const { display } = session;
    const answer = await failing(session.ask("/etcdserverpb.KV/DeleteRange", request));
    const response = decodeDeleteRangeResponse(answer);
    display.show({
      simple: () => delLines(display, response),
      fields: () => delFieldLines(display, response),
      ...wholeMessage(DeleteRangeResponseDescriptor, response, answer),
    });
  },
});
