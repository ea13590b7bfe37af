/** etcdctl export (an etcd-ts extension): prints keys as JSON lines, each in the form that `get -w json` uses. */
import { command, CommandError, ExitCode, print } from "../cli/index.js";
import { KeyValueDescriptor } from "../proto/index.js";
import { messageJson } from "./display.js";
import { RangeReader } from "./range-reader.js";
import { keyRange } from "./range.js";
import { Session } from "./session.js";

/** Lines are collected up to this length, to save system calls. */
const bufferLengthMax = 1 << 16;

export const exportCommand = command({
  use: "export [prefix]",
  short: "Prints all keys, or those with a prefix, as JSON lines",
  isExtension: true,
  run: async (call) => {
    if (call.args.length > 1) throw new CommandError(ExitCode.BadArgs, "export accepts at most one prefix");
    const reader = await RangeReader.open(await Session.of(call));
    let lines = "";
    for await (const kv of reader.keys(keyRange(call.args[0] ?? "", undefined, { prefix: true, "from-key": false }))) {
      lines += `${messageJson(KeyValueDescriptor, kv)}\n`;
      if (lines.length < bufferLengthMax) continue;
      print(lines);
      lines = "";
    }
    print(lines);
  },
});
