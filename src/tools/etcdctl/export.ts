/** etcdctl export (an etcd-ts extension): prints keys as JSON lines, each in the form that `get -w json` uses. */
import { command, CommandError, ExitCode, print, printable, printError } from "../cli/index.js";
import { KeyValueDescriptor } from "../../proto/index.js";
import { messageJson } from "./display.js";
import { failedExportField } from "./import-records.js";
import { RangeReader } from "./range-reader.js";
import { keyRange } from "./range.js";
import { Session } from "./session.js";

/** Lines are collected up to this length, to save system calls. */
const bufferLengthMax = 1 << 16;

export const exportCommand = command({
  use: "export [prefix]",
  short: "Prints all keys, or those with a prefix, as JSON lines",
  isExtension: true,
  run: async (invocation) => {
    if (invocation.args.length > 1) throw new CommandError(ExitCode.BadArgs, "export accepts at most one prefix");
    const [prefix = ""] = invocation.args;
    try {
      const count = await printKeys(await Session.of(invocation), prefix);
      if (count === 0) printError(`Warning: no keys begin with ${printable(JSON.stringify(prefix))}\n`);
    } catch (error) {
      // A pipeline hides the exit code, so the output itself must show that it is incomplete.
      print(`${JSON.stringify({ [failedExportField]: true })}\n`);
      throw error;
    }
  },
});

/** Returns the number of keys. */
async function printKeys(session: Session, prefix: string): Promise<number> {
  const reader = await RangeReader.open(session);
  let count = 0;
  let lines = "";
  for await (const kv of reader.keys(keyRange(prefix, undefined, { prefix: true, "from-key": false }))) {
    count++;
    lines += `${messageJson(KeyValueDescriptor, kv)}\n`;
    if (lines.length < bufferLengthMax) continue;
    print(lines);
    lines = "";
  }
  print(lines);
  return count;
}
