/**
 * etcdutl check (an etcd-ts extension): reads all data of a stopped etcd-ts or etcd member, and reports what is
 * corrupt, where, and how to recover.
 */
import { existsSync, readFileSync } from "node:fs";
import { checkBolt } from "../../storage/bolt/index.js";
import { command, CommandError, ExitCode, print, stringFlag } from "../cli/index.js";
import { findLmdbError } from "../../platform/native/index.js";
import type { SnapshotMark } from "../../proto/index.js";
import {
  verifyWalMatchesBackend,
  lockStoppedMember,
  readMemberLog,
  checkDataDirComplete,
  pendingSnapshotOf,
  type DataDirs,
  type MemberPaths,
} from "../../server/index.js";
import { Bucket, decodeUint64, metaKey } from "../../storage/backend/index.js";
import { entriesAfter, etcdSegments, readEtcdLog } from "../../storage/etcd-log/index.js";
import { findHistoryProblems } from "../../storage/mvcc/index.js";
import { checkSnapshotFile } from "../../storage/snap/index.js";
import { toCommandError, withCommandErrors } from "./failure.js";
import { historyOptions, openHistory } from "./history.js";
import { lockDatabase } from "./lock-database.js";
import { openDatabase, requireFile } from "./database.js";
import { globalFlags } from "./show.js";
import { isEtcdTsMember, openLmdbDatabase, readBolt, storedMember, type StoredDatabase } from "./stored-database.js";

/** Prints the result for each part of the data as soon as it has been checked. */
class Report {
  #failureCount = 0;
  #isQuarantined = false;

  /**
   * Checks one part by calling `read`, and prints a status line. Returns the value that `read` found, or null if the
   * check failed.
   */
  async checkPart<T>(name: string, read: () => Promise<{ text: string; found: T }>): Promise<T | null> {
    try {
      const { text: line, found } = await read();
      this.#printLine(name, "ok", line);
      return found;
    } catch (error) {
      const failure = toCommandError(error);
      if (!(failure instanceof CommandError)) throw failure;
      this.#failureCount++;
      this.#printLine(name, "damaged", failure.message);
      return null;
    }
  }

  /** Prints a status line only if the member is quarantined. */
  checkQuarantine({ quarantineMark: path }: MemberPaths): void {
    this.#isQuarantined = existsSync(path);
    if (this.#isQuarantined) this.#printLine("member", "diverged", `${path}: ${readFileSync(path, "utf8").trim()}`);
  }

  #printLine(name: string, state: string, line: string): void {
    print(`${name.padEnd(9)} ${state.padEnd(8)} ${line.replaceAll("\n", `\n${" ".repeat(19)}`)}\n`);
  }

  /** Fails the command with recovery instructions if the member is quarantined or any part was corrupt. */
  end(): void {
    // This takes precedence, because replacing a quarantined member may destroy the only good data.
    if (this.#isQuarantined) {
      throw new CommandError(
        ExitCode.Error,
        "this member is quarantined, because its data differs from that of a quorum. Delete nothing yet: either side " +
          "may hold the only good data. Decide which side to keep before you recover from this member (docs/corruption.md)",
      );
    }
    if (this.#failureCount === 0) return;
    throw new CommandError(
      ExitCode.Error,
      "do not start this member with these files. Check the disk first. In a cluster, replace the member: run member remove, " +
        "then member add with an empty data directory. Restore a single member from a snapshot, or salvage its data (docs/recovery.md)",
    );
  }
}

const corruptionError = (problems: readonly string[]): CommandError =>
  new CommandError(ExitCode.Error, problems.join("\n"));

export const checkCommand = command({
  use: "check --data-dir {data dir}",
  short: "Checks the WAL, database and history of a stopped member",
  isExtension: true,
  flags: {
    "data-dir": stringFlag("Required. Data directory of a stopped etcd-ts or etcd member"),
    "wal-dir": stringFlag("WAL directory of that member (use --data-dir if none given)"),
  },
  required: ["data-dir"],
  run: ({ flags, flagSet }) =>
    withCommandErrors(async () => {
      const dirs = { dataDir: flags["data-dir"], walDir: flags["wal-dir"] };
      const report = new Report();
      const member = storedMember(dirs);
      if (isEtcdTsMember(member)) await checkEtcdTsMember(dirs, report);
      else await checkEtcdMember(member, report, flagSet.values(globalFlags).timeout);
      report.checkQuarantine(member);
      report.end();
    }),
});

async function checkEtcdTsMember(dirs: DataDirs, report: Report): Promise<void> {
  const held = lockStoppedMember(dirs);
  try {
    const { paths } = held;
    const log = await report.checkPart("log", async () => {
      const { log: found, cut } = await readMemberLog(held);
      const torn = cut === null ? "" : `; a torn write at byte ${cut.offset} of ${cut.segment} was truncated`;
      return {
        text: `${paths.walDir}: ${walSummary(found.mark, found.batches.at(-1), found.hardState)}${torn}`,
        found,
      };
    });
    const database = await report.checkPart("database", async () => {
      const problem = findLmdbError(paths.dbPath);
      if (problem !== null) throw corruptionError([`${paths.dbPath}: ${problem}`]);
      const found = openLmdbDatabase(paths.dbPath);
      const position = positionOf(found);
      if (log !== null && pendingSnapshotOf(held, log, position.consistentIndex) === null)
        verifyWalMatchesBackend(held, log, position);
      return { text: `${paths.dbPath}: up to entry ${position.consistentIndex} of term ${position.term}`, found };
    });
    if (log !== null) {
      const snapshot = pendingSnapshotOf(held, log, database === null ? 0 : positionOf(database).consistentIndex);
      if (snapshot !== null) await checkPendingSnapshot(snapshot, log.mark, report);
    }
    await checkHistory(database, report);
  } finally {
    held.release();
  }
}

/** Checks a snapshot that the member was installing when it stopped. */
async function checkPendingSnapshot(path: string, mark: SnapshotMark, report: Report): Promise<void> {
  await report.checkPart("snapshot", () => {
    checkSnapshotFile(path, mark);
    const text = `${path}: up to entry ${mark.index} of term ${mark.term}; not installed yet`;
    return Promise.resolve({ text, found: null });
  });
}

async function checkEtcdMember(member: MemberPaths, report: Report, timeoutMs: number): Promise<void> {
  const { dbPath: path, walDir } = member;
  requireFile(path);
  // A forgotten --wal-dir is not corruption.
  if (etcdSegments(walDir).length === 0) checkDataDirComplete(member);
  const lock = await lockDatabase(path, timeoutMs);
  try {
    await report.checkPart("log", () => {
      const head = readEtcdLog(walDir);
      const mark = head.snapshots.at(-1) ?? { index: 0, term: 0 };
      let term = 0;
      for (const entry of entriesAfter(walDir, mark.index)) ({ term } = entry);
      const { torn, lastIndex, hardState } = head;
      const last = lastIndex > mark.index ? { lastIndex, term } : undefined;
      const cut = torn === null ? "" : `; a torn write at byte ${torn.offset} of ${torn.segment} was ignored`;
      return Promise.resolve({ text: `${walDir}: ${walSummary(mark, last, hardState)}${cut}`, found: null });
    });
    const database = await report.checkPart("database", () => {
      const file = openDatabase(path);
      const problems = checkBolt(file).map(({ message }) => message);
      if (problems.length > 0) throw corruptionError([`${path}: ${problems.length} errors`, ...problems]);
      const found = readBolt(path, file);
      const { consistentIndex, term } = positionOf(found);
      return Promise.resolve({ text: `${path}: up to entry ${consistentIndex} of term ${term}`, found });
    });
    await checkHistory(database, report);
  } finally {
    lock?.release();
  }
}

/** The term and index of the last entry decide which survivor has every acknowledged write (Raft paper, §5.4.1). */
function walSummary(
  mark: { readonly index: number; readonly term: number },
  last: { readonly lastIndex: number; readonly term: number } | undefined,
  hardState: { readonly commit: number } | null,
): string {
  const entries =
    last === undefined ? `no entries after ${mark.index}` : `entries ${mark.index + 1} to ${last.lastIndex}`;
  return `${entries}, the last of term ${(last ?? mark).term}, committed up to ${hardState?.commit ?? 0}`;
}

function positionOf(database: StoredDatabase): { consistentIndex: number; term: number } {
  const numbers = new Map<string, number>();
  const names = [metaKey.consistentIndex, metaKey.term].map((key) => Buffer.from(key).toString());
  for (const { key, value } of database.entries(Bucket.Meta)) {
    const name = Buffer.from(key).toString();
    if (names.includes(name)) numbers.set(name, decodeUint64(value));
  }
  return { consistentIndex: numbers.get(names[0]!) ?? 0, term: numbers.get(names[1]!) ?? 0 };
}

/** Checks the key index and computes HashKV. Does nothing if the database could not be read. */
async function checkHistory(database: StoredDatabase | null, report: Report): Promise<void> {
  if (database === null) return;
  try {
    const history = await report.checkPart("index", async () => {
      const problems = await findHistoryProblems({
        ...historyOptions(database),
        leases: database.entries(Bucket.Lease),
      });
      if (problems.length > 0) throw corruptionError(problems);
      const found = await openHistory(database);
      const compacted = found.compactRevision > 0 ? `, compacted at ${found.compactRevision}` : "";
      return { text: `${found.liveKeys} keys at revision ${found.currentRevision}${compacted}`, found };
    });
    if (history === null) return;
    await report.checkPart("hashkv", async () => {
      const { hash, revision } = await history.hashKv(0);
      const compare = `all members must report the same hash: etcdctl endpoint hashkv --rev ${revision}`;
      return { text: `${hash} at revision ${revision}; ${compare}`, found: null };
    });
  } finally {
    await database.close();
  }
}
