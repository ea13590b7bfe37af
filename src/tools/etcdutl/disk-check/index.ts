/**
 * etcdutl disk-check (an etcd-ts extension): measures a disk through the real WAL and database before a member is
 * deployed on it, compares it with the latency budget, and recommends Raft timing settings.
 *
 * Runs on the main thread, and performs all disk I/O in a child process. Invariants: existing files are never opened,
 * and the check's own files are removed however it ends.
 *
 *   etcdutl disk-check --data-dir /var/lib/etcd --peer-rtt 30ms -w json
 */
import { resolve } from "node:path";
import { durationText } from "../../../platform/base/index.js";
import { memberPaths } from "../../../server/index.js";
import {
  badArguments,
  command,
  CommandError,
  durationFlag,
  ExitCode,
  print,
  printError,
  stringFlag,
} from "../../cli/index.js";
import { heartbeatMsMax } from "../../tuning/index.js";
import { globalFlags } from "../show.js";
import { checkDisk } from "./check.js";
import { reportText } from "./report.js";
import { verdictExitCodes } from "./verdict.js";

export type { Report as DiskCheckReport } from "./report.js";

/** Limits the memory for samples, of which there are up to 1,000 per second. */
const durationMsMax = 3_600_000;

function requireRange(flag: string, ms: number, msMin: number, msMax: number): number {
  if (ms >= msMin && ms <= msMax) return ms;
  throw badArguments(`--${flag} must be between ${durationText(msMin)} and ${durationText(msMax)}`);
}

export const diskCheckCommand = command({
  use: "disk-check --data-dir {data dir}",
  short: "Measures a disk's fdatasync latency and recommends settings for a member",
  isExtension: true,
  flags: {
    "data-dir": stringFlag("Required. Data directory that the member will use. It need not exist"),
    "wal-dir": stringFlag("WAL directory that the member will use (use --data-dir if none given)"),
    duration: durationFlag("Time to measure: half for the WAL alone, half during database commits", 60_000, "1m0s"),
    "peer-rtt": durationFlag("Longest round-trip time between members, for the recommended settings", 0, ""),
    "stall-timeout": durationFlag("Report the disk as hung if one operation takes longer than this", 30_000, "30s"),
  },
  required: ["data-dir"],
  run: async ({ args, flags, flagSet, environment }) => {
    const format = flagSet.values(globalFlags)["write-out"];
    if (!["simple", "table", "json"].includes(format)) {
      throw new CommandError(ExitCode.BadFeature, "disk-check supports the output formats simple, table and json");
    }
    if (args.length > 0) throw badArguments("disk-check accepts no arguments");
    if (flags["data-dir"] === "") throw badArguments("--data-dir must not be empty");
    const { snapDir, walDir } = memberPaths(flags["data-dir"], flags["wal-dir"]);
    const report = await checkDisk({
      directories: { data: resolve(flags["data-dir"]), wal: resolve(flags["wal-dir"] || flags["data-dir"]) },
      fileDirectories: { data: resolve(snapDir), wal: resolve(walDir) },
      durationMs: requireRange("duration", flags.duration, 100, durationMsMax),
      stallTimeoutMs: requireRange("stall-timeout", flags["stall-timeout"], 1000, durationMsMax),
      roundTripMs: flagSet.isChanged("peer-rtt")
        ? requireRange("peer-rtt", flags["peer-rtt"], 0, heartbeatMsMax)
        : null,
      environment,
      notify: (line) => printError(`${line}\n`),
    });
    print(format === "json" ? `${JSON.stringify(report)}\n` : reportText(report, format === "table"));
    if (verdictExitCodes[report.verdict] !== 0) throw new CommandError(verdictExitCodes[report.verdict]);
  },
});
