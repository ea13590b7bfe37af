/** etcdctl revert (an etcd-ts extension): makes the keys under a prefix equal to what they were. See docs/revert.md. */
import { ErrCompacted } from "../../proto/errors/index.js";
import type { KeyValue } from "../../proto/index.js";
import { alignKeys, finalState, type RangeReader } from "../bulk/index.js";
import {
  badArguments,
  boolFlag,
  bytesOf,
  command,
  CommandError,
  ExitCode,
  FlagError,
  printError,
  revisionFlag,
  stringFlag,
  textOf,
  type Invocation,
} from "../cli/index.js";
import { deletionsInHistory, showDeletions } from "./deletions.js";
import { keyRange } from "./range.js";
import { applyPlan, makePlan, planFlags, showResult } from "./run-plan.js";
import { Session } from "./session.js";
import { storedEvents, type TimedEvent } from "./stored-events.js";

/** Like other flags, --match would otherwise ignore all but its last value, and so silently leave keys out. */
function parsePattern(text: string, _previous: string, isFirst: boolean): string {
  if (!isFirst) throw new FlagError("only one expression is allowed; join alternatives with |");
  return text;
}

const revertFlags = {
  ...planFlags,
  "allow-empty-prefix": boolFlag("Accept an empty prefix, which selects all keys"),
  apply: boolFlag("Write the changes, instead of previewing them"),
  "backup-encryption-key-file": stringFlag("File with the age keys of an encrypted backup"),
  from: stringFlag("Read from this continuous backup or snapshot file, instead of the cluster's history"),
  history: stringFlag("History to use if the backup location holds several; see etcdutl snapshot list"),
  "list-deletions": boolFlag("List the revisions at which the most keys were deleted, instead of reverting"),
  match: { ...stringFlag("Select only the keys that match this regular expression"), parse: parsePattern },
  "to-revision": revisionFlag("Revert to the state at this revision"),
  "to-time": stringFlag("Revert to the state at this time in a continuous backup, such as 2026-12-20T08:17:35Z"),
};

type FlagName = keyof typeof revertFlags;
type RevertInvocation = Invocation<typeof revertFlags>;
type Keys<T = KeyValue> = AsyncGenerator<T, void, undefined>;

const backupFlags: readonly FlagName[] = ["to-time", "history", "backup-encryption-key-file"];

/** Returns what is wrong with the arguments, or null. An empty value usually means that a script's variable was unset. */
function usageProblem({ args, flags, flagSet }: RevertInvocation): string | null {
  const given = (...names: FlagName[]): FlagName[] => names.filter((name) => flagSet.isChanged(name));
  if (args.length !== 1) return "revert requires exactly one prefix";
  if (args[0] === "" && !flags["allow-empty-prefix"])
    return "an empty prefix selects all keys, and requires --allow-empty-prefix";
  const empty = given("from", "match", "to-revision", ...backupFlags).find((name) => !flags[name]);
  if (empty !== undefined) return `--${empty} must not be ${empty === "to-revision" ? "0" : "empty"}`;
  const [backupFlag] = given(...backupFlags);
  if (flags.from === "" && backupFlag !== undefined) return `--${backupFlag} requires --from with a continuous backup`;
  const [revertFlag] = given("to-revision", "to-time", "apply", "diff", "only-missing");
  if (flags["list-deletions"])
    return revertFlag === undefined ? null : `--list-deletions cannot be combined with --${revertFlag}`;
  return flags.from === "" && flags["to-revision"] === 0
    ? "--to-revision is required; --list-deletions helps to find it"
    : null;
}

/** The keys that the command works on, in each of their sources. */
class Selection {
  /** The revision at which `current` has read the cluster. */
  revision = 0;
  readonly #invocation: RevertInvocation;
  readonly #range: ReturnType<typeof keyRange>;
  readonly #pattern: RegExp | null;

  constructor(invocation: RevertInvocation) {
    const { args, flags } = invocation;
    this.#invocation = invocation;
    this.#range = keyRange(args[0]!, undefined, { prefix: true, "from-key": false });
    try {
      this.#pattern = flags.match === "" ? null : new RegExp(flags.match, "s");
    } catch (error) {
      throw badArguments(`--match: ${(error as Error).message}`);
    }
  }

  async *current(reader: RangeReader): Keys {
    for await (const { header, kvs } of reader.pages({
      ...this.#range,
      keysOnly: this.#invocation.flags["only-missing"],
    })) {
      this.revision ||= header!.revision;
      yield* this.#matching(kvs);
    }
  }

  async *target(reader: RangeReader): Keys {
    const { from, "to-revision": revision } = this.#invocation.flags;
    if (from !== "") {
      // Reading a backup can take minutes, so a wrong endpoint or a missing permission should fail first.
      await reader.get({ ...this.#range, countOnly: true });
      return yield* finalState(this.#stored());
    }
    try {
      yield* this.#matching(reader.keys({ ...this.#range, revision }));
    } catch (error) {
      if (!((error as Error).cause instanceof ErrCompacted)) throw error;
      throw new CommandError(
        ExitCode.Error,
        `revision ${revision} has been compacted; use --from with a backup or a snapshot`,
      );
    }
  }

  deletions(session: Session): Keys<TimedEvent> {
    return this.#invocation.flags.from === ""
      ? this.#matching(deletionsInHistory(session, this.#range))
      : this.#stored("--deletions");
  }

  #stored(...more: string[]): Keys<TimedEvent> {
    const { args, flags, flagSet, environment } = this.#invocation;
    const forwarded = ["to-revision" as const, ...backupFlags]
      .filter((name) => flagSet.isChanged(name))
      .map((name) => `--${name}=${flags[name]}`);
    return this.#matching(
      storedEvents([...forwarded, ...more, "--", flags.from, bytesOf(args[0]!).toString("hex")], environment),
    );
  }

  async *#matching<T extends KeyValue>(keys: AsyncIterable<T> | Iterable<T>): Keys<T> {
    for await (const kv of keys) if (this.#pattern?.test(textOf(kv.key)) ?? true) yield kv;
  }
}

export const revertCommand = command({
  use: "revert <prefix>",
  short: "Makes the keys under a prefix equal to what they were at a revision or time",
  long: `Makes the keys under a prefix equal to what they were at a revision or time.

Without --apply, it only counts the changes. A key is skipped if its lease has ended, or if another client
changes it during the revert. The exit code is then 7.`,
  isExtension: true,
  flags: revertFlags,
  run: async (invocation) => {
    const problem = usageProblem(invocation);
    if (problem !== null) throw badArguments(problem);
    const { flags } = invocation;
    const keys = new Selection(invocation);
    const session = await Session.of(invocation);
    if (flags["list-deletions"]) return showDeletions(session, keys.deletions(session));
    const plan = await makePlan(invocation, session, (reader) => alignKeys(keys.current(reader), keys.target(reader)));
    const { deleted, ...others } = plan.counts;
    if (Object.values(others).every((count) => count === 0))
      printError(
        deleted === 0
          ? "Warning: no key is selected, neither then nor now; check the prefix and the revision\n"
          : "Warning: the source has none of the selected keys, so the revert deletes all of them\n",
      );
    if (!flags.apply) return showResult(session, { applied: false, ...plan.counts });
    // This comes first, so that it is known even if the command is killed.
    if (plan.writeCount > 0)
      printError(
        `To undo this, revert the same keys with --to-revision=${keys.revision}, and without --only-missing. ` +
          "That also reverts what other clients write from now on.\n",
      );
    await applyPlan(session, plan);
    showResult(session, { applied: true, ...plan.counts, undoRevision: keys.revision });
  },
});
