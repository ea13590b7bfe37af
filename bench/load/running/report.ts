/** The tables and sentences of the report on an existing cluster, and its form as text. */
import { diskVerdictTexts, syncBudgetMs, timeText, worstDiskVerdict } from "../../../src/tools/tuning/index.js";
import { formatNumber, table, type Rows } from "../report.js";
import type { Diagnosis } from "./diagnosis.js";
import type { Run } from "./run.js";
import type { Tuning } from "./tuning.js";

/** The NVMe budget is for the p99, so this percentage of the syncs may exceed it. */
export const slowSyncPercentMax = 1;

export function memberRows(members: Run["members"]): Rows {
  const row = ({ name, server, isLeader, dbBytes }: Run["members"][number]): string[] => [
    name,
    server,
    isLeader ? "leader" : "follower",
    formatNumber(dbBytes / 2 ** 20, 0),
  ];
  return [["member", "server", "role", "database, MiB"], ...members.map(row)];
}

export function scenarioRows({ scenarios }: Run): Rows {
  const head = ["scenario", "req/s", "mean ms", "p50 ms", "p99 ms", "failed", "fsync p99 ms", "cores per member"];
  const rows = scenarios.map(({ title, requestsPerSecond, latency, failed, members }) => [
    title,
    formatNumber(requestsPerSecond, 0),
    ...[latency.mean, latency.p50, latency.p99].map((ms) => formatNumber(ms, 2)),
    String(failed),
    formatNumber(Math.max(...members.map(({ fsyncP99Ms }) => fsyncP99Ms).filter(Number.isFinite)), 1),
    members.map(({ cpuCores }) => formatNumber(cpuCores, 2)).join(" "),
  ]);
  return [head, ...rows];
}

export function syncRows({ syncs }: Run): Rows {
  const rows = syncs.map(({ name, count, meanMs, p99Ms, maxMs, percentOverBudget, verdict }) => {
    const cells = [
      formatNumber(meanMs, 2),
      formatNumber(p99Ms, 1),
      `≤ ${formatNumber(maxMs, 0)}`,
      `${formatNumber(percentOverBudget, 1)} %`,
      verdict,
    ];
    return [name, formatNumber(count, 0), ...cells.map((cell) => (count > 0 ? cell : "–"))];
  });
  return [["member", "WAL syncs", "mean ms", "p99 ms", "slowest ms", `over ${syncBudgetMs.nvme} ms`, "disk"], ...rows];
}

export function budgetRows({ budgets }: Run): Rows {
  const rows = budgets.map(({ what, value, max, unit, met, isAssumed }) => [
    what,
    `${formatNumber(value, unit === "" ? 0 : 1)} ${unit}`.trim(),
    `${max} ${unit}${isAssumed ? " (assumed)" : ""}`.trim(),
    met ? "met" : "not met",
  ]);
  return [["budget", "measured", "limit", "status"], ...rows];
}

/** Compares the scenarios that both runs have. */
export function comparisonRows(run: Run, earlier: Run): Rows {
  const cells = (now: number, before: number, digits: number): string[] => [
    formatNumber(now, digits),
    formatNumber(before, digits),
    `${formatNumber(now / before, 2)} ×`,
  ];
  const rows = run.scenarios.flatMap((now) =>
    earlier.scenarios
      .filter(({ name }) => name === now.name)
      .map((before) => [
        now.title,
        ...cells(now.requestsPerSecond, before.requestsPerSecond, 0),
        ...cells(now.latency.p99, before.latency.p99, 2),
      ]),
  );
  return [["scenario", "req/s", "earlier", "ratio", "p99 ms", "earlier", "ratio"], ...rows];
}

const partsText = ({ limit, parts }: Diagnosis, format: (value: number) => string): string =>
  `${limit.startsWith("other") ? "" : "the "}${limit}: ${Object.entries(parts)
    .map(([name, value]) => `${name} ${format(value)}`)
    .join(", ")}`;

export function findingsOf(run: Run, earlier?: Run): string[] {
  const { latency, rate, scenarios, syncs, valueBytes, isTuningWithheld } = run;
  const disk = worstDiskVerdict(syncs.map(({ verdict }) => verdict));
  const shortened = scenarios.filter(({ isShortened }) => isShortened).map(({ name }) => name);
  return [
    ...scenarios.flatMap(({ name, errors }) =>
      errors.map(({ error, count }) => `In ${name}, ${formatNumber(count, 0)} failed: ${error}.`),
    ),
    isTuningWithheld && "There is no tuning advice, because requests failed. Remove the cause, and repeat the run.",
    `The verdict on the slowest disk is "${disk}": ${diskVerdictTexts[disk]}.`,
    latency && `The latency of a single put is dominated by ${partsText(latency, (ms) => `${ms.toFixed(2)} ms`)}.`,
    rate && `Put throughput is limited by ${partsText(rate, (share) => `${(100 * share).toFixed(0)} % busy`)}.`,
    shortened.length > 0 && `These scenarios ended early, to stay below the quota: ${shortened.join(", ")}.`,
    earlier &&
      earlier.valueBytes !== valueBytes &&
      `The earlier run had values of ${earlier.valueBytes} bytes, not ${valueBytes}.`,
  ].filter((sentence) => typeof sentence === "string");
}

export function evidenceRows({ evidence }: Tuning): Rows {
  return [
    ["measured for tuning", "value"],
    ["time at full load", timeText(1000 * evidence.saturatedSeconds)],
    ["writes per second at full load", formatNumber(evidence.writesPerSecond, 0)],
    ["longest round trip, before the load", evidence.voters === 1 ? "–" : timeText(evidence.roundTripMs)],
    ["WAL sync at full load, p99", timeText(evidence.syncMsP99)],
    ["slowest WAL sync", `≤ ${timeText(evidence.syncMsMax)}`],
    ["longest pause in writes", timeText(evidence.pauseMsMax)],
    ["leader changes", String(evidence.leaderChanges)],
  ];
}

/** Returns each recommended flag, with the member's current value if that is known, and its explanation. */
export function recommendationsOf({ settings, evidence }: Tuning): { title: string; paragraphs: string[] }[] {
  const current = new Map(Object.entries(evidence.settings ?? {}));
  return Object.entries(settings).map(([flag, { value, reason, effect }]) => {
    const change = current.get(flag) === value ? " (unchanged)" : ` (now ${current.get(flag)})`;
    return { title: `--${flag}=${value}${current.has(flag) ? change : ""}`, paragraphs: [reason, effect] };
  });
}

/** Returns the recommended values as the lines of an environment file. */
export const environmentText = ({ settings }: Tuning): string =>
  Object.entries(settings)
    .map(([flag, { value }]) => `ETCD_${flag.toUpperCase().replaceAll("-", "_")}=${value}`)
    .join("\n");

function tuningBlocks(tuning: Tuning): string[] {
  const wrap = (text: string): string[] => text.match(/\S.{0,99}(?= |$)/g)!.map((line) => `      ${line}`);
  const lines = recommendationsOf(tuning).flatMap(({ title, paragraphs }) => [
    `  ${title}`,
    ...paragraphs.flatMap(wrap),
  ]);
  return [
    table(evidenceRows(tuning)),
    ["Recommended settings:", ...lines].join("\n"),
    tuning.notes.join("\n"),
    environmentText(tuning),
  ];
}

export function reportText(run: Run, earlier?: Run): string {
  const tables = [
    scenarioRows(run),
    ...(earlier ? [comparisonRows(run, earlier)] : []),
    syncRows(run),
    budgetRows(run),
  ];
  const blocks = [
    ...tables.map(table),
    findingsOf(run, earlier).join("\n"),
    ...(run.tuning ? tuningBlocks(run.tuning) : []),
  ];
  return blocks.filter((block) => block !== "").join("\n\n");
}

/** Returns the run as one line, without the points of its charts. */
export const reportJson = (run: Run): string =>
  JSON.stringify(run, (name, value: unknown) => (name === "percentiles" ? undefined : value));
