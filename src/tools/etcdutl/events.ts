/**
 * etcdutl snapshot events, an internal command with which `etcdctl revert` reads a backup or a snapshot. By default, it
 * prints the records that lead to the state at --to-revision or --to-time. event-printer.ts describes the output.
 */
import { currentHistory, type RestoreTarget } from "../../backup/index.js";
import { parseTime } from "../../platform/base/index.js";
import { badArguments, boolFlag, command, stringFlag, type Invocation } from "../cli/index.js";
import { buildState, isBackup, openLocation, targetFlags, targetOf } from "./backup.js";
import { keyFlag, keysOf } from "./encryption.js";
import { EventPrinter, type Coverage } from "./event-printer.js";
import { withCommandErrors } from "./failure.js";
import { printAllWrites, printWritesSince } from "./replay-events.js";
import { withScratchDirectory } from "./scratch-directory.js";
import { withSnapshotInput } from "./snapshot-input.js";
import { databaseFileAt } from "./stored-database.js";

const eventsFlags = {
  ...targetFlags,
  ...keyFlag,
  changes: boolFlag("Print all changes, without the state that precedes them"),
  replay: boolFlag("Print a state from before --since, and all changes from there to --until or the first gap"),
  since: stringFlag("Revision or time for --replay"),
  until: stringFlag("Revision or time for --replay"),
};

type EventsInvocation = Invocation<typeof eventsFlags>;

function momentOf(text: string): RestoreTarget {
  if (text === "") return {};
  return /^\d+$/.test(text) ? { revision: Number(text) } : { timeMs: parseTime(text) };
}

async function printBackup(location: string, invocation: EventsInvocation, printer: EventPrinter): Promise<Coverage> {
  const { changes, replay, since, until } = invocation.flags;
  const target = targetOf(invocation.flagSet);
  if (changes || replay) {
    const { store, histories } = await openLocation(location, invocation);
    const backup = { store, history: currentHistory(histories, target) };
    if (changes) return printAllWrites(backup, printer);
    return printWritesSince(backup, { since: momentOf(since), until: momentOf(until) }, printer);
  }
  if (target.revision === undefined && target.timeMs === undefined)
    throw badArguments(
      "a continuous backup requires --to-revision or --to-time, or --deleted-since; --list-deletions helps to find them",
    );
  return withScratchDirectory(async (directory) => {
    const { builder } = await buildState(location, invocation, target, directory);
    return printer.addDatabase(await builder.finish());
  });
}

async function printSnapshot(path: string, invocation: EventsInvocation, printer: EventPrinter): Promise<Coverage> {
  const { changes, replay } = invocation.flags;
  const target = targetOf(invocation.flagSet);
  const [since, until] = [momentOf(invocation.flags.since), momentOf(invocation.flags.until)];
  if (target.history !== undefined || [target, since, until].some(({ timeMs }) => timeMs !== undefined))
    throw badArguments(`times and --history require a continuous backup, but ${path} is not a directory`);
  const options = { revision: (replay ? until : target).revision, isLimit: replay, onlyChanges: changes };
  return withSnapshotInput(
    databaseFileAt(path),
    (boltPath) => printer.addDatabase(boltPath, options),
    await keysOf(invocation),
  );
}

export const eventsCommand = command({
  use: "events <backup or snapshot> <prefix in hex>",
  short: "",
  isHidden: true,
  flags: eventsFlags,
  run: (invocation) =>
    withCommandErrors(async () => {
      const [source, prefix] = invocation.args;
      if (source === undefined || prefix === undefined) throw badArguments("snapshot events requires two arguments");
      const printer = new EventPrinter(Buffer.from(prefix, "hex"));
      printer.end(await (isBackup(source) ? printBackup : printSnapshot)(source, invocation, printer));
    }),
});
