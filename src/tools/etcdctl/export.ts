/** etcdctl export (an etcd-ts extension): prints keys as JSON lines, each in the form that `get -w json` uses. */
import { badArguments, command, print, printable, printError } from "../cli/index.js";
import { KeyValueDescriptor } from "../../proto/index.js";
import { messageJson } from "./display.js";
import { ExportMarker } from "./export-markers.js";
import { keyRange } from "./range.js";
import { Session } from "./session.js";

/** Lines are collected up to this length, to save system calls. */
const bufferLengthMax = 1 << 16;

export const exportCommand = command({
  use: "export [prefix]",
  short: "Prints all keys, or those with a prefix, as JSON lines",
  isExtension: true,
  run: async (invocation) => {
    if (invocation.args.length > 1) throw badArguments("export accepts at most one prefix");
    const [prefix = ""] = invocation.args;
    try {
      const count = await printKeys(await Session.of(invocation), prefix);
      if (count === 0) printError(`Warning: no keys begin with ${printable(JSON.stringify(prefix))}\n`);
    } catch (error) {
      // A pipeline hides the exit code, so the output itself must show that it is incomplete.
      print(`${JSON.stringify({ [ExportMarker.Failed]: true })}\n`);
      throw error;
    }
  },
});

/** Appends a field to a serialized, non-empty JSON object. */
const withField = (json: string, name: string, value: number | boolean): string =>
  `${json.slice(0, -1)},"${name}":${value}}`;

/** Returns the number of keys. */
async function printKeys(session: Session, prefix: string): Promise<number> {
  const reader = await session.rangeReader();
  let count = 0;
  let lines = "";
  // Each record is held back until it is known whether it is the last.
  let record = "";
  for await (const kv of reader.keys(keyRange(prefix, undefined, { prefix: true, "from-key": false }))) {
    if (count > 0) lines += `${record}\n`;
    record = messageJson(KeyValueDescriptor, kv);
    if (++count === 1) record = withField(record, ExportMarker.Start, true);
    if (lines.length < bufferLengthMax) continue;
    print(lines);
    lines = "";
  }
  if (count > 0) print(`${lines}${withField(record, ExportMarker.Count, count)}\n`);
  return count;
}
