/** Checks every file of a history without restoring it. It may run while a leader is writing that history. */
import type { BackupStore } from "./backup-store.js";
import {
  gapsOf,
  headName,
  isHeadLost,
  isWithin,
  type History,
  type StoredLog,
  type StoredSnapshot,
} from "./catalog.js";
import { checkBelongsTo, decodedFile, describeFork, ForkError, type DecodedFile } from "./forks.js";
import { readHistories } from "./read-histories.js";
import { readLog } from "./restore.js";
import { checkSnapshot } from "./snapshot-check.js";

interface Verification {
  /** The history without its unusable files. */
  readonly intact: History;
  /** Descriptions of the files that are corrupt or missing, or that disagree. */
  readonly errors: readonly string[];
  /** Whether another copy of the cluster has stored some of the files. */
  readonly isForked: boolean;
  /**
   * Gaps in the Raft log and lost files that a leader has recorded and recovered from, and notes on what could not be
   * checked.
   */
  readonly warnings: readonly string[];
}

/**
 * Maximum number of times that the backup is listed during verification. Another listing is needed when the leader
 * merges or deletes files during the check.
 */
const roundsMax = 5;

export async function verifyHistory(store: BackupStore, first: History): Promise<Verification> {
  /** Error by file name; null for an intact file. */
  const results = new Map<string, Error | null>();
  const snapshots: DecodedFile[] = [];
  let history = first;
  for (let round = 1; ; round++) {
    await checkFiles(store, history, results, snapshots);
    const failed = filesOf(history).filter(({ name }) => results.get(name) !== null);
    if (failed.length === 0 || round === roundsMax) break;
    const current = (await readHistories(store)).find(({ directories }) => directories.includes(first.id));
    const listed = new Set(current === undefined ? [] : filesOf(current).map(({ name }) => name));
    if (current === undefined || failed.every(({ name }) => listed.has(name))) break;
    history = current;
    // A new file must be compared with those that it overlaps or continues.
    const firstNew = history.logs.find(({ name }) => !results.has(name))?.firstIndex ?? Infinity;
    for (const { name, index } of history.logs) if (index >= firstNew - 1) results.delete(name);
  }
  return report(history, results);
}

const filesOf = ({ snapshots, logs }: History): StoredSnapshot[] => [...snapshots, ...logs];

/** Checks the files that have no result yet. Adds the intact snapshots to `snapshots`. */
async function checkFiles(
  store: BackupStore,
  history: History,
  results: Map<string, Error | null>,
  snapshots: DecodedFile[],
): Promise<void> {
  const check = async (name: string, read: () => Promise<unknown>): Promise<void> => {
    if (results.has(name)) return;
    results.set(
      name,
      await read().then(
        () => null,
        (error: Error) => error,
      ),
    );
  };
  for (const snapshot of history.snapshots) {
    await check(snapshot.name, async () => {
      snapshots.push(decodedFile(snapshot, await checkSnapshot(history, snapshot, store.read(snapshot.name))));
    });
  }
  const readEarlier = (log: StoredLog): Promise<DecodedFile | null> =>
    readLog(store, log).catch((error: Error) => {
      results.set(log.name, results.get(log.name) ?? error);
      return null;
    });
  let adjacent: DecodedFile[] = [];
  for (const log of history.logs) {
    adjacent = adjacent.filter(({ index }) => index >= log.firstIndex - 1);
    await check(log.name, async () => {
      const file = await readLog(store, log);
      checkBelongsTo(history.head, file);
      const bases = snapshots.filter(({ index }) => index >= log.firstIndex - 1 && index <= log.index);
      const fork = await describeFork(file, [...adjacent, ...bases], history.logs, readEarlier);
      if (fork !== null) throw new ForkError(fork);
      adjacent.push(file);
    });
  }
}

function report(history: History, results: ReadonlyMap<string, Error | null>): Verification {
  const { id, head, isHeadCorrupt, snapshots, logs } = history;
  const isIntact = ({ name }: StoredSnapshot): boolean => results.get(name) === null;
  const errors = filesOf(history).flatMap(({ name }) => {
    const message = results.get(name)?.message;
    if (message === undefined) return [];
    return message.includes(name) ? message : `${name}: ${message}`;
  });
  const isForked = filesOf(history).some(({ name }) => results.get(name) instanceof ForkError);
  const warnings: string[] = [];
  if (isHeadCorrupt) errors.push(`${headName(id)} is corrupt`);
  else if (isHeadLost(history)) errors.push(`${headName(id)} is missing, so the newest files may be missing too`);
  else if (head === null) warnings.push(`${headName(id)} does not exist, so files missing at the end go unnoticed`);
  if (snapshots.length === 0) errors.push(`${id} has no snapshot`);
  const isMissing = (name: string): boolean => !snapshots.some((snapshot) => snapshot.name === name);
  for (const { name } of head?.ages ?? []) if (isMissing(name)) errors.push(`${name} is missing`);
  for (const name of head?.lost?.snapshots ?? []) if (isMissing(name)) warnings.push(`${name} was lost`);
  for (const gap of gapsOf(history)) {
    const entries = `entries ${gap.firstIndex} to ${gap.lastIndex}`;
    const isSkipped = isWithin(gap, head?.skipped ?? []);
    const isKnown = isSkipped || isWithin(gap, head?.lost?.entries ?? []);
    const fate = isSkipped ? "never stored" : "lost";
    const isClosed = snapshots.some(({ index }) => index >= gap.lastIndex);
    if (isKnown && isClosed) warnings.push(`${id}: ${entries} were ${fate}; the backup resumed with a snapshot`);
    else errors.push(`${id}: ${entries} are missing`);
  }
  const intact = { ...history, snapshots: snapshots.filter(isIntact), logs: logs.filter(isIntact) };
  return { intact, errors, isForked, warnings };
}
