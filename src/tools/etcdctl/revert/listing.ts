/** What --list-deletions and --list-changes share: reading the changes, and saying what follows from them. */
import { shellWord } from "../../../platform/base/index.js";
import { bytesOf, CommandError, ExitCode, printError } from "../../cli/index.js";
import type { FlagName } from "./options.js";
import type { Run } from "./run.js";
import { gapsText } from "./source.js";
import type { Coverage, TimedEvent } from "./stored-events.js";

/** The flags that a suggested command needs in order to read the same keys from the same source. */
const keptFlags: readonly FlagName[] = ["namespace", "match", "from", "history", "backup-encryption-key-file"];

/** Returns an indented command line that reverts `prefix` from the same source, with further arguments. */
export function suggestion({ invocation: { flags } }: Run, prefix: string, ...args: string[]): string {
  const kept = keptFlags.filter((name) => flags[name] !== "").flatMap((name) => [`--${name}`, String(flags[name])]);
  const options = [...(prefix === "" ? ["--allow-empty-prefix"] : []), ...kept, ...args];
  const words = prefix.startsWith("-") ? [...options, "--", prefix] : [prefix, ...options];
  return `  etcdctl revert ${words.map(bytesOf).map(shellWord).join(" ")}\n`;
}

/** Calls `visit` with each change of the selected keys, oldest first. Throws CommandError. */
export async function visitChanges({ source }: Run, visit: (event: TimedEvent) => void): Promise<Coverage> {
  let coverage: Coverage | undefined;
  async function* changes(): AsyncGenerator<TimedEvent, void, undefined> {
    coverage = yield* source.changes();
  }
  for await (const event of changes()) visit(event);
  return coverage!;
}

/** Says which revisions a listing has left out. Throws CommandError if a backup has a gap. */
export function reportCoverage({ source }: Run, coverage: Coverage): void {
  const { firstRevision, lastRevision, gaps } = coverage;
  if (source.isStored)
    printError(`The search covered the changes after revision ${firstRevision - 1}, up to revision ${lastRevision}.\n`);
  else if (firstRevision > 2)
    printError(`The cluster is compacted up to revision ${firstRevision - 1}. Use --from to search a backup.\n`);
  if (gaps.length > 0)
    throw new CommandError(ExitCode.Incomplete, `the list is incomplete: the backup lacks ${gapsText(coverage)}`);
}
