/**
 * etcdutl convert: converts a stopped member's data between the formats of etcd and etcd-ts. It is an etcd-ts extension,
 * and unrelated to etcd's `migrate`, which changes the storage version.
 */
import { join } from "node:path";
import { badArguments, boolFlag, command, intFlag, log, stringFlag } from "../cli/index.js";
import {
  convertInPlace,
  convertInto,
  memberPaths,
  type Conversion,
  type Converted,
  type DataDirs,
} from "../../server/index.js";
import { toCommandError } from "./failure.js";
import { lockDatabase } from "./lock-database.js";
import { Progress } from "./progress.js";
import { globalFlags } from "./show.js";

export const convertCommand = command({
  use: "convert --data-dir {data dir} [--to etcd]",
  short: "Converts a stopped member's data directory between the formats of etcd and etcd-ts",
  isExtension: true,
  flags: {
    "data-dir": stringFlag("Required. Data directory of a stopped member"),
    "wal-dir": stringFlag("WAL directory of that member (use --data-dir if none given)"),
    "output-dir": stringFlag(
      "Write a new data directory here and leave the original unchanged (default: convert in place)",
    ),
    "output-wal-dir": stringFlag("WAL directory to create (use --output-dir if none given)"),
    "discard-v2-data": boolFlag("Convert a member of etcd even if it has data in the v2 store, which is left out"),
    "quota-backend-bytes": intFlag("With --to etcd, the quota that etcd will run with (default: the member's last)"),
    to: stringFlag("Format to convert to: etcd-ts or etcd", "etcd-ts", { choices: ["etcd-ts", "etcd"] }),
  },
  required: ["data-dir"],
  run: async ({ flags, flagSet }) => {
    const format = flags.to;
    if (format !== "etcd-ts" && format !== "etcd")
      throw badArguments(`--to must be etcd-ts or etcd, not ${JSON.stringify(format)}`);
    // An unset shell variable must not turn a copy into a conversion in place.
    if (flags["output-dir"] === "" && (flagSet.isChanged("output-dir") || flags["output-wal-dir"] !== ""))
      throw badArguments("--output-dir is empty: name a directory, or omit both output flags");
    const from = { dataDir: flags["data-dir"], walDir: flags["wal-dir"] };
    const to = { dataDir: flags["output-dir"], walDir: flags["output-wal-dir"] };
    const logFields = { "data-dir": from.dataDir, "output-dir": to.dataDir || from.dataDir, to: format };
    log("info", "converting a member's data", logFields);
    const progress = new Progress("converting the database");
    const conversion: Conversion = {
      from,
      format,
      onProgress: progress.update,
      discardV2Data: flags["discard-v2-data"],
      quotaBackendBytes: flagSet.isChanged("quota-backend-bytes") ? flags["quota-backend-bytes"] : undefined,
      onUnknownQuota: (neededBytes) =>
        log("warn", "the member's quota is unknown; check --quota-backend-bytes before you start etcd", {
          "needed-quota-bytes": neededBytes,
        }),
    };
    const startMs = performance.now();
    try {
      const done = await (to.dataDir === ""
        ? runInPlace(conversion)
        : runIntoDirectory(to, conversion, flagSet.values(globalFlags).timeout));
      progress.end();
      if (done === null) log("info", "the data directory already has this format", logFields);
      else logConversion(done, { ...logFields, took: `${((performance.now() - startMs) / 1000).toFixed(1)}s` });
    } catch (error) {
      progress.end();
      throw toCommandError(error);
    }
  },
});

async function runInPlace(conversion: Conversion): Promise<Converted | null> {
  const done = await convertInPlace(conversion);
  if (done === null) return null;
  const { snapDir, walDir } = memberPaths(conversion.from.dataDir, conversion.from.walDir);
  log("info", "kept the original files; remove them once the member is healthy", {
    "original-files": `${join(snapDir, done.keptAs)} ${join(walDir, done.keptAs)}`,
  });
  return done;
}

async function runIntoDirectory(to: DataDirs, conversion: Conversion, timeoutMs: number): Promise<Converted> {
  const { dbPath } = memberPaths(conversion.from.dataDir, "");
  const lock = conversion.format === "etcd" ? null : await lockDatabase(dbPath, timeoutMs);
  try {
    return await convertInto(to, conversion);
  } finally {
    lock?.release();
  }
}

function logConversion(done: Converted, logFields: Readonly<Record<string, string>>): void {
  if (done.torn !== null) log("warn", "ignored an unacknowledged torn write at the end of the WAL", { ...done.torn });
  if (done.discardedV2Data !== undefined) log("warn", "discarded the v2 store", { found: done.discardedV2Data });
  if (done.endsTenants)
    log("warn", "tenant settings, such as quotas, are no longer in force: etcd does not enforce them", logFields);
  log("info", "converted a member's data", {
    ...logFields,
    "local-member-id": done.memberId.toString(16),
    "cluster-id": done.clusterId.toString(16),
    "cluster-version": done.clusterVersion ?? "",
    term: done.hardState.term,
    "commit-index": done.hardState.commit,
    "consistent-index": done.index,
    "last-index": done.lastIndex,
  });
}
