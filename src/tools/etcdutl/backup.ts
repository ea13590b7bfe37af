/** etcdutl's commands for continuous backups (--backup-to): list, verify, and the state that a restore starts from. */
import { mkdirSync, statSync } from "node:fs";
import { basename, dirname } from "node:path";
import {
  BackupError,
  chooseHistory,
  currentHistory,
  endOf,
  historiesBefore,
  isHeadLost,
  isSuperseded,
  supersede,
  supersededText,
  type RestoreIdentity,
  openBackupStore,
  rangesOf,
  readHistories,
  renamedDirectoriesOf,
  restoreState,
  historyNamePattern,
  timeText,
  verifyHistory,
  type BackupStore,
  type History,
  type Point,
  type RestoreTarget,
} from "../../backup/index.js";
import { parseTime, TimeError } from "../../platform/base/index.js";
import {
  badArguments,
  command,
  log,
  print,
  stringFlag,
  revisionFlag,
  type Invocation,
  type Flags,
} from "../cli/index.js";
import { BackupStateBuilder } from "../../server/index.js";
import { keyFlag, keysOf } from "./encryption.js";
import { withCommandErrors } from "./failure.js";
import { Progress } from "./progress.js";
import { globalFlags, show } from "./show.js";

const historyFlag = { history: stringFlag("History to use if the backup location holds several; see snapshot list") };

export const targetFlags = {
  "to-revision": revisionFlag("Restore the state at this revision from a continuous backup"),
  "to-time": stringFlag("Restore the state at this time from a continuous backup, such as 2026-12-20T08:17:35Z"),
  ...historyFlag,
};

/** Returns whether the argument names a continuous backup rather than a snapshot file. */
export function isBackup(path: string): boolean {
  if (path.startsWith("s3://")) return true;
  const found = statSync(path, { throwIfNoEntry: false });
  if (found === undefined && path.startsWith("~"))
    throw badArguments(`${path} begins with an unexpanded ~; use an absolute path`);
  return found?.isDirectory() === true;
}

/** The state to restore, and the history that it is in. */
interface BackupTarget extends RestoreTarget {
  readonly history?: string;
}

/** Reads `targetFlags`. A flag that is given but empty is an error: a script's variable was probably unset. */
export function targetOf(set: Invocation<Flags>["flagSet"]): BackupTarget {
  const { "to-revision": revision, "to-time": time, history } = set.values(targetFlags);
  const [hasRevision, hasTime] = [set.isChanged("to-revision"), set.isChanged("to-time")];
  if (hasRevision && hasTime) throw badArguments("--to-revision and --to-time are mutually exclusive");
  if (hasRevision && revision === 0)
    throw badArguments("--to-revision must be at least 1; omit it to restore the newest state");
  return {
    ...(hasRevision && { revision }),
    ...(hasTime && { timeMs: timeOf(time) }),
    ...(set.isChanged("history") && { history }),
  };
}

function timeOf(given: string): number {
  try {
    return parseTime(given);
  } catch (error) {
    if (!(error instanceof TimeError)) throw error;
    throw badArguments(`invalid --to-time ${JSON.stringify(given)}: ${error.message}`);
  }
}

interface Location {
  readonly store: BackupStore;
  /** Never empty. */
  readonly histories: readonly History[];
}

export async function openLocation(location: string, invocation: Invocation<Flags>): Promise<Location> {
  const store = openBackupStore(location, { environment: invocation.environment, keys: await keysOf(invocation) });
  if (!isBackup(location)) throw new BackupError(`no backup found at ${location}: no such directory`);
  const histories = await readHistories(store);
  const renamed = renamedDirectoriesOf(await store.list());
  if (histories.length === 0) throw new BackupError(`no backup found at ${location}${hintFor(location, renamed)}`);
  if (renamed.length > 0) log("warn", `ignoring backup files: ${renamedText(renamed)}`, {});
  return { store, histories };
}

const renamedText = (directories: readonly string[]): string =>
  `${directories.join(", ")} is not named like a history; restore the original name, or use one of the form ` +
  "20261220T081735.123Z-5f0c9a71d2e4b83670a1c4de";

/** Suggests why a location appears to be empty. */
function hintFor(location: string, renamed: readonly string[]): string {
  if (historyNamePattern.test(basename(location)))
    return `: it is one history of a backup; use its parent, ${dirname(location)}`;
  if (renamed.length > 0) return `: ${renamedText(renamed)}`;
  return "; expected the location given to --backup-to, which has one subdirectory per history";
}

const verifyRemedy =
  "Delete the corrupt files, or replace them from a copy. Within a minute, a running leader records what is missing and " +
  "takes a new snapshot if one is needed; then verify again. If the cluster is lost, restore a listed range with --to-revision.";
const forkRemedy =
  "Stop the unwanted copy of the cluster, and give the cluster an empty location. " +
  "Do not delete the files named above: they may belong to either copy.";

/** A state that has been rebuilt from a backup. */
interface BuiltState extends Point {
  /** Holds the state. The caller must finish it. */
  readonly builder: BackupStateBuilder;
  readonly history: string;
}

export function onUnusable(file: string, { message }: Error): void {
  log("warn", "cannot use a backup file; looking for another", { file, error: message });
}

interface BuildOptions {
  readonly onProgress?: (bytes: number, total: number) => void;
  /** Set if the state is restored to a member. */
  readonly identity?: RestoreIdentity;
  /** The revision that the restored member will get, if it is known in advance. */
  readonly bumpToRevision?: number | undefined;
}

function checkRevisionIsNew(histories: readonly History[], revision: number): void {
  const used = Math.max(...histories.map((history) => endOf(history)?.revision ?? 0));
  if (used < revision) return;
  throw new BackupError(
    `the time in --bump-revision stands for revision ${revision}, but the backup has already reached ${used}. Use the ` +
      "current time, and check the clock. If it is right, give a number instead, higher than any earlier restore has added",
  );
}

/** Lets the restored cluster back up to a location. Only warns if it cannot, because the member has been restored. */
export async function supersedeLocation(
  location: string,
  invocation: Invocation<Flags>,
  mark: RestoreIdentity & { readonly cluster: string },
): Promise<void> {
  try {
    const options = { environment: invocation.environment, keys: await keysOf(invocation), writer: mark.member };
    await supersede(openBackupStore(location, options), mark);
  } catch (error) {
    const fields = { location, error: (error as Error).message };
    log("warn", "cannot mark the backup as superseded; give the restored cluster a new backup location", fields);
  }
}

/** Rebuilds the target state in `directory`. Throws BackupError. */
export async function buildState(
  location: string,
  invocation: Invocation<Flags>,
  target: BackupTarget,
  directory: string,
  { onProgress, identity, bumpToRevision = Infinity }: BuildOptions = {},
): Promise<BuiltState> {
  const { store, histories: stored } = await openLocation(location, invocation);
  const histories = identity === undefined ? stored : historiesBefore(stored, identity);
  checkRevisionIsNew(histories, bumpToRevision);
  const history = currentHistory(histories, target);
  log("info", "reading the backup", { history: history.id });
  if (history.head === null && !isHeadLost(history) && target.revision === undefined && target.timeMs === undefined)
    log("warn", "the backup has no head file, so files missing at its end go unnoticed", {
      history: history.id,
    });
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const builder = new BackupStateBuilder(directory, { onProgress });
  const progress = new Progress("applying Raft entries", (entries) => `${entries} entries`);
  try {
    const point = await restoreState({ store, history, target, builder, onUnusable, onProgress: progress.update });
    return { ...point, builder, history: history.id };
  } catch (error) {
    if (error instanceof BackupError) error.message += supersededText(histories, history);
    throw error;
  } finally {
    progress.end();
  }
}

export function printRestored(
  invocation: Invocation<Flags>,
  { revision, timeMs, history }: BuiltState,
  keys: number,
): void {
  const time = timeText(timeMs);
  const isJson = invocation.flagSet.values(globalFlags)["write-out"] === "json";
  const summary = `Restored revision ${revision}, time ${time}, ${keys} ${keys === 1 ? "key" : "keys"}`;
  print(`${isJson ? JSON.stringify({ revision, time, keys, history }) : summary}\n`);
}

function showRanges(invocation: Invocation<Flags>, histories: readonly History[]): void {
  for (const { id } of histories.filter((history) => isSuperseded(history)))
    log("info", "a restored cluster has superseded this history", { history: id });
  const records = histories.flatMap((history) =>
    rangesOf(history).map(({ from, to, snapshots }) => ({
      fromRevision: from.revision,
      fromTime: timeText(from.timeMs),
      toRevision: to.revision,
      toTime: timeText(to.timeMs),
      snapshots,
      history: history.id,
    })),
  );
  const titles = ["from revision", "from time", "to revision", "to time", "snapshots", "history"];
  const rows = records.map((record) => Object.values(record).map(String));
  const fields = rows.map((row) => row.map((value, i) => `"${titles[i]}" : ${value}\n`).join("")).join("\n");
  show(invocation, { titles, rows, fields, json: JSON.stringify(records) });
}

function locationArgument({ args }: Invocation<Flags>, name: string): string {
  if (args.length !== 1) throw badArguments(`snapshot ${name} requires exactly one argument`);
  return args[0]!;
}

export const listCommand = command({
  use: "list <directory or s3://bucket/prefix>",
  short: "Lists the revisions and times that a continuous backup can restore",
  isExtension: true,
  flags: keyFlag,
  run: (invocation) =>
    withCommandErrors(async () =>
      showRanges(invocation, (await openLocation(locationArgument(invocation, "list"), invocation)).histories),
    ),
});

export const verifyCommand = command({
  use: "verify <directory or s3://bucket/prefix>",
  short: "Reads every file of a continuous backup, and fails if any is corrupt or missing",
  isExtension: true,
  flags: { ...historyFlag, ...keyFlag },
  run: (invocation) =>
    withCommandErrors(async () => {
      const { store, histories } = await openLocation(locationArgument(invocation, "verify"), invocation);
      const chosen = invocation.flagSet.isChanged("history")
        ? [chooseHistory(histories, invocation.flags.history)]
        : histories;
      const results = [];
      for (const history of chosen) results.push(await verifyHistory(store, history));
      for (const warning of results.flatMap(({ warnings }) => warnings)) log("warn", warning, {});
      showRanges(
        invocation,
        results.map(({ intact }) => intact),
      );
      const errors = results.flatMap((result) => result.errors);
      const remedy = results.some(({ isForked }) => isForked) ? forkRemedy : verifyRemedy;
      if (errors.length > 0)
        throw new BackupError(`the backup failed verification:\n  ${errors.join("\n  ")}\n${remedy}`);
    }),
});
