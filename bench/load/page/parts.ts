/** The parts of --page that print all their results, and run only with --all or --only. */
import { clientTables } from "../../client/tables.js";
import { compare, type Report } from "../compare.js";
import type { BenchOptions } from "../options.js";
import type { Selection } from "../selection.js";
import { chartScenarios, sickMemberRows } from "../sick-members/index.js";
import { autoMaintenanceRows, compressionRows, featureRows } from "./feature-tables.js";

export interface Part {
  readonly name: string;
  /** Upper limit for the number of runs, unless --turns is given. */
  readonly runsMax: number;
  readonly measure: (options: BenchOptions) => Promise<Pick<Report, "tables" | "noiseWarning">>;
}

const server = (...only: string[]): Selection => ({ members: 1, only });
const cluster = (...only: string[]): Selection => ({ members: 3, only });

function comparison(name: string, selections: Selection[], conditions: Partial<BenchOptions> = {}): Part {
  const measure: Part["measure"] = (options) => {
    const idleMs = Math.round((conditions.idleMs ?? 0) * options.scale);
    return compare({ ...options, ...conditions, idleMs }, selections);
  };
  return { name, runsMax: 3, measure };
}

/** Returns a part with the scenarios that are measured under every condition, plus `more` for both cluster sizes. */
function mainLoads(name: string, conditions: Partial<BenchOptions>, ...more: string[]): Part {
  const both = ["put-200", "put-100x10", ...more];
  // After a warm-up, the idle scenario would have to wait as long as it does after an idle period.
  const idle = conditions.cold === true || conditions.idleMs !== undefined ? ["idle"] : [];
  const selections = [
    server(...both),
    cluster(...both, ...idle, "put-1x1", "follower-1x1", "put-2k", "get-2k", "put-10k"),
  ];
  return { ...comparison(name, selections, conditions), runsMax: Infinity };
}

function feature(name: string, runsMax: number, rows: (options: BenchOptions) => Promise<Report["tables"][0]>): Part {
  const measure: Part["measure"] = async (options) => ({ tables: [await rows(options)], noiseWarning: null });
  return { name, runsMax, measure };
}

export const detailedParts: readonly Part[] = [
  mainLoads("loads", {}, "put-100x10-h2load"),
  {
    name: "long-warm-up",
    runsMax: Infinity,
    measure: (options) =>
      compare({ ...options, warmupMs: 3 * options.warmupMs, measureMs: 2 * options.measureMs }, [
        server("put-200"),
        cluster("put-200", "put-2k"),
      ]),
  },
  comparison("offered-load", [cluster("offered-load")]),
  comparison("stages", [server("stages"), cluster("stages")]),
  { ...comparison("watchers", [cluster("put-200-watched"), server("watch-delay")]), runsMax: Infinity },
  mainLoads("mutual-tls", { mutualTls: true }),
  { ...comparison("idle-tls", [cluster("idle")], { mutualTls: true, idleMs: 45_000 }), runsMax: Infinity },
  {
    name: "cold-minute",
    runsMax: Infinity,
    measure: (options) =>
      compare({ ...options, cold: true, measureMs: 10 * options.measureMs }, [
        server("put-200"),
        cluster("idle", "put-200"),
      ]),
  },
  mainLoads("cold", { cold: true }),
  mainLoads("after-idle", { idleMs: 45_000 }),
  comparison("more-loads", [
    server("put-1x1", "put-10k", "put-10x10", "get-linearizable"),
    cluster("follower-100x10", "get-linearizable"),
  ]),
  comparison("failover", [cluster("failover-kill", "failover-pause", "failover-stop")]),
  feature("sick-members", 3, sickMemberRows),
  feature("sick-members-chart", 1, (options) => sickMemberRows(options, chartScenarios)),
  comparison("fair-lists", [server("fair-lists")]),
  comparison("bystander", [server("bystander")]),
  comparison("startup", [server("content", "wal")]),
  comparison("restart", [server("restart"), cluster("join")]),
  comparison("access", [server("tls-puts", "tls-connect", "auth-calls", "auth-logins")]),
  comparison("maintenance", [server("watch-fanout", "lease-calls", "hash", "compaction", "snapshot")]),
  comparison("ranges", [server("list-10000", "beside-lists", "watch-history")]),
  feature("compression", 3, compressionRows),
  feature("features", 5, featureRows),
  feature("auto-maintenance", 5, autoMaintenanceRows),
  {
    name: "client",
    runsMax: 5,
    measure: async ({ turns }) => ({ tables: await clientTables(turns), noiseWarning: null }),
  },
];
