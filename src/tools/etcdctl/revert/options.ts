/** The flags of etcdctl revert, and the rules for combining them. */
import { parseTime, TimeError } from "../../../platform/base/index.js";
import { badArguments, boolFlag, FlagError, revisionFlag, stringFlag, type Invocation } from "../../cli/index.js";
import { isNamespaceName } from "../../kubernetes/index.js";
import { planFlags } from "../run-plan.js";

/** Like other flags, these would otherwise ignore all but their last value, and so silently leave keys out. */
function singleFlag(usage: string, problem: string): ReturnType<typeof stringFlag> {
  const parse = (text: string, _previous: string, isFirst: boolean): string => {
    if (!isFirst) throw new FlagError(problem);
    return text;
  };
  return { ...stringFlag(usage), parse };
}

export const revertFlags = {
  ...planFlags,
  "allow-delete-all": boolFlag("Apply a revert that deletes all selected keys"),
  "allow-empty-prefix": boolFlag("Accept an empty prefix, which selects all keys"),
  "allow-other-cluster": boolFlag("Accept a backup or snapshot that seems to be of another cluster"),
  "allow-terminating": boolFlag("Apply a revert that restores Kubernetes objects with a deletionTimestamp"),
  apply: boolFlag("Write the changes, instead of previewing them"),
  "backup-encryption-key-file": stringFlag("File with the age keys of an encrypted backup"),
  "cancel-deletion": boolFlag("Also restore Kubernetes objects that are still terminating"),
  "deleted-since": stringFlag("Bring back the keys that were deleted at or after this revision, or time in a backup"),
  "deleted-until": stringFlag("Ignore the deletions after this revision, or time in a backup"),
  from: stringFlag("Read from this continuous backup or snapshot file, instead of the cluster's old revisions"),
  history: stringFlag("Backup series to use if the location holds several; see etcdutl snapshot list"),
  "include-leased": boolFlag("Also revert keys that have or had a lease, such as locks"),
  "list-changes": boolFlag("List every write with its revision, instead of reverting"),
  "list-deletions": boolFlag("List the largest deletions with their revisions, instead of reverting"),
  match: singleFlag(
    "Select only the keys that match this regular expression",
    "only one expression is allowed; join alternatives with |",
  ),
  namespace: singleFlag(
    "Select this Kubernetes namespace and its objects. Without a revision or time, undo its deletion",
    "only one namespace is allowed; run the command once for each",
  ),
  prefix: boolFlag("Has no effect, because the argument is always a prefix"),
  "to-revision": revisionFlag("Revert to the state at this revision"),
  "to-time": stringFlag("Revert to the state at this time in a continuous backup, such as 2026-12-20T08:17:35Z"),
};

export type FlagName = keyof typeof revertFlags;
export type RevertInvocation = Invocation<typeof revertFlags>;

/** What the command does. "state" makes the keys equal to an earlier state. */
export type Goal = "list-deletions" | "list-changes" | "deleted-since" | "namespace" | "state";

export const backupFlags: readonly FlagName[] = ["to-time", "history", "backup-encryption-key-file"];
const stateFlags: readonly FlagName[] = ["to-revision", "to-time"];
const momentFlags = ["deleted-since", "deleted-until"] as const;
const writeFlags: readonly FlagName[] = [...stateFlags, ...momentFlags, "apply", "diff", "only-missing"];

/** The flags that each goal rejects. */
const excluded: Readonly<Record<Goal, readonly FlagName[]>> = {
  "list-deletions": [...writeFlags, "list-changes"],
  "list-changes": writeFlags,
  "deleted-since": stateFlags,
  namespace: [],
  state: [],
};

/** Returns the value of --deleted-since or --deleted-until as a revision, or undefined if it is a time or empty. */
export const revisionIn = (moment: string): number | undefined => (/^\d+$/.test(moment) ? Number(moment) : undefined);

function momentProblem(name: (typeof momentFlags)[number], { flags }: RevertInvocation): string | null {
  const revision = revisionIn(flags[name]);
  if (revision !== undefined)
    return revision > 0 && Number.isSafeInteger(revision) ? null : `--${name} must not be ${flags[name]}`;
  try {
    parseTime(flags[name]);
  } catch (error) {
    if (!(error instanceof TimeError)) throw error;
    return `--${name} must be a revision or a time: ${error.message}`;
  }
  return flags.from === "" ? `--${name} with a time requires --from with a continuous backup` : null;
}

/** Returns what is wrong with the arguments, or null. An empty value usually means that a script's variable was unset. */
function usageProblem(invocation: RevertInvocation, goal: Goal): string | null {
  const { args, flags, flagSet } = invocation;
  const given = (...names: FlagName[]): FlagName[] => names.filter((name) => flagSet.isChanged(name));
  const empty = given("from", "match", "namespace", "to-revision", ...momentFlags, ...backupFlags).find(
    (name) => !flags[name],
  );
  if (empty !== undefined) return `--${empty} must not be ${empty === "to-revision" ? "0" : "empty"}`;
  if (args.length > 1 || (args.length === 0 && flags.namespace === "")) return "revert requires exactly one prefix";
  if (args[0] === "" && !flags["allow-empty-prefix"])
    return "an empty prefix selects all keys, and requires --allow-empty-prefix";
  if (flags.namespace !== "" && !isNamespaceName(flags.namespace))
    return "--namespace must be the name of one Kubernetes namespace";
  const [backupFlag] = given(...backupFlags);
  if (flags.from === "" && backupFlag !== undefined) return `--${backupFlag} requires --from with a continuous backup`;
  const [excludedFlag] = given(...excluded[goal]);
  if (excludedFlag !== undefined) return `--${goal} cannot be combined with --${excludedFlag}`;
  if (flags["cancel-deletion"] && flags["only-missing"])
    return "--cancel-deletion cannot be combined with --only-missing";
  if (goal === "state" && flags["deleted-until"] !== "") return "--deleted-until requires --deleted-since";
  if (goal === "state" && flags.from === "" && flags["to-revision"] === 0)
    return "--deleted-since or --to-revision is required; --list-deletions and --list-changes help to find the revision";
  if ((revisionIn(flags["deleted-since"]) ?? 0) > (revisionIn(flags["deleted-until"]) ?? Infinity))
    return "--deleted-until must not be before --deleted-since";
  const problems = momentFlags.filter((name) => flags[name] !== "").map((name) => momentProblem(name, invocation));
  return problems.find((problem) => problem !== null) ?? null;
}

/** Throws CommandError if the arguments are invalid. */
export function goalOf(invocation: RevertInvocation): Goal {
  const { flags, flagSet } = invocation;
  const isNamespace = flags.namespace !== "" && !stateFlags.some((name) => flagSet.isChanged(name));
  const named = (["list-deletions", "list-changes", "deleted-since"] as const).find((name) => flags[name]);
  const goal = named ?? (isNamespace ? "namespace" : "state");
  const problem = usageProblem(invocation, goal);
  if (problem !== null) throw badArguments(problem);
  return goal;
}
