/** The report as one HTML page without scripts or external resources. The page embeds its run, for --compare. */
import { appendFileSync, existsSync, readFileSync, rmSync } from "node:fs";
import { syncBudgetMs } from "../../../src/tools/tuning/index.js";
import { barPanel, escapeText, latencyPanel, percentilePanel, svgDocument, type Points, type Series } from "../plot.js";
import type { Rows } from "../report.js";
import {
  budgetRows,
  comparisonRows,
  environmentText,
  evidenceRows,
  findingsOf,
  memberRows,
  recommendationsOf,
  scenarioRows,
  slowSyncPercentMax,
  syncRows,
} from "./report.js";
import type { Run } from "./run.js";
import type { Tuning } from "./tuning.js";

/** Change the number when the embedded runs of earlier pages can no longer be compared. */
const dataTag = '<script type="application/json" id="run-1">';
const runNames = ["this run", "earlier"];

const style = `
body { font: 15px/1.5 system-ui, sans-serif; color: #222; background: #fff; max-width: 62rem; margin: auto; padding: 1rem }
h2 { margin-top: 2.5rem; border-bottom: 1px solid #ccc }
.table { overflow-x: auto; margin: 1rem 0 }
table { border-collapse: collapse; font-variant-numeric: tabular-nums; white-space: nowrap }
th, td { padding: .2rem .7rem; text-align: right; border-bottom: 1px solid #e4e4e4 }
th { white-space: normal; vertical-align: bottom }
tr > :first-child { text-align: left; padding-left: 0 }
strong, strong a { color: #b3261e }
.verdict { font-size: 1.25rem }
li { margin: .5rem 0 }
li:target { background: #fff4d6 }
dt { font: bold 1em ui-monospace, monospace; margin-top: .8rem }
pre { background: #f4f4f4; padding: .7rem; white-space: pre-wrap; overflow-wrap: anywhere }
.charts { display: grid; grid-template-columns: repeat(auto-fill, minmax(min(100%, 26rem), 1fr)) }`;

export const element = (name: string, text: string): string => `<${name}>${escapeText(text)}</${name}>`;
export const paragraph = (text: string): string => element("p", text);

const statusHtml = (text: string): string =>
  text === "not met" || text === "slow" ? element("strong", text) : escapeText(text);

export function htmlTable([head, ...rows]: Rows, cellHtml = statusHtml): string {
  const cell = (text: string): string => `<td>${cellHtml(text)}</td>`;
  const lines = [head!.map((text) => element("th", text)), ...rows.map((row) => row.map(cell))];
  return `<div class="table" tabindex="0"><table>${lines.map((cells) => `<tr>${cells.join("")}</tr>`).join("\n")}</table></div>`;
}

export const chart = (label: string, panel: string): string =>
  `<div role="img" aria-label="${escapeText(label)}">${svgDocument([panel], "")}</div>`;

export const chartGrid = (charts: readonly string[]): string =>
  charts.length === 0
    ? paragraph("The selected scenarios do not measure this.")
    : `<div class="charts">${charts.join("")}</div>`;

const seriesOf = (runs: readonly Run[], pointsOf: (run: Run) => Points): Series[] =>
  runs.map((run, i) => ({ name: runs.length === 1 ? "" : runNames[i]!, points: pointsOf(run) }));

function rateCharts(runs: readonly Run[]): string[] {
  return (["p50", "p99"] as const).flatMap((percentile) => {
    const series = seriesOf(runs, ({ scenarios }) =>
      scenarios
        .filter(({ offeredPutsPerSecond, latency }) => offeredPutsPerSecond > 0 && latency[percentile] > 0)
        .map(({ offeredPutsPerSecond, latency }) => [offeredPutsPerSecond, latency[percentile]]),
    );
    if (series[0]!.points.length === 0) return [];
    const title = `put ${percentile}`;
    return chart(`${title} against rate`, latencyPanel(title, series, "offered puts per second"));
  });
}

function distributionCharts(runs: readonly Run[]): string[] {
  const measured = runs[0]!.scenarios.filter(({ percentiles }) => percentiles.length > 0);
  return measured.map(({ name, title }) => {
    const series = seriesOf(runs, ({ scenarios }) => scenarios.find((each) => each.name === name)?.percentiles ?? []);
    return chart(`latency distribution of ${title}`, percentilePanel(title, series));
  });
}

function syncCharts(runs: readonly Run[]): string[] {
  const synced = (run: Run): Run["syncs"] => run.syncs.filter(({ count }) => count > 0);
  const names = [...new Set(runs.flatMap(synced).map(({ name }) => name))];
  if (names.length === 0) return [];
  const series = seriesOf(runs, (run) => synced(run).map((each) => [names.indexOf(each.name), each.percentOverBudget]));
  const title = `WAL syncs over ${syncBudgetMs.nvme} ms`;
  const rows = names.map((name) => name.replace(/^https?:\/\//, "").replace(/(?<=^.{26}).{2,}/, "…"));
  const axisTitle = `dashed line: the NVMe budget of ${slowSyncPercentMax}%`;
  return [chart(title, barPanel(title, series, { rows, axisTitle, limit: slowSyncPercentMax }))];
}

function tuningSection(tuning: Tuning): string[] {
  const items = recommendationsOf(tuning).flatMap(({ title, paragraphs }) => [
    element("dt", title),
    ...paragraphs.map((text) => element("dd", text)),
  ]);
  return [
    element("h2", "Recommended settings"),
    `<dl>${items.join("\n")}</dl>`,
    ...tuning.notes.map(paragraph),
    element("pre", environmentText(tuning)),
    htmlTable(evidenceRows(tuning)),
  ];
}

function conditionRows(runs: readonly Run[]): Rows {
  const settings = runs.map((run) => new Map(Object.entries(run.settings ?? {})));
  const flags = [...new Set(settings.flatMap((each) => [...each.keys()]))];
  return [
    ["condition", ...runNames.slice(0, runs.length)],
    ["time, UTC", ...runs.map(({ time }) => time.slice(0, 16).replace("T", " "))],
    ["server", ...runs.map(({ members }) => [...new Set(members.map(({ server }) => server))].join(", ") || "unknown")],
    ["value size, bytes", ...runs.map(({ valueBytes }) => String(valueBytes))],
    ...flags.map((flag) => [`--${flag}`, ...settings.map((each) => String(each.get(flag) ?? "unknown"))]),
  ];
}

export function reportHtml(run: Run, earlier?: Run): string {
  const runs = earlier ? [run, earlier] : [run];
  const body = [
    element("h1", "Load test report"),
    ...findingsOf(run, earlier).map(paragraph),
    htmlTable(budgetRows(run)),
    ...(run.tuning ? tuningSection(run.tuning) : []),
    element("h2", "Scenarios"),
    htmlTable(scenarioRows(run)),
    ...(earlier ? [element("h2", "Comparison with the earlier run"), htmlTable(comparisonRows(run, earlier))] : []),
    element("h2", "Latency against rate"),
    chartGrid(rateCharts(runs)),
    element("h2", "WAL syncs"),
    chartGrid(syncCharts(runs)),
    htmlTable(syncRows(run)),
    element("h2", "Latency distribution"),
    chartGrid(distributionCharts(runs)),
    element("h2", "Cluster"),
    htmlTable(memberRows(run.members)),
    htmlTable(conditionRows(runs)),
  ];
  return htmlPage(body, `${dataTag}${JSON.stringify(run).replaceAll("<", "\\u003c")}</script>\n`);
}

export function htmlPage(body: readonly string[], data = ""): string {
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>etcd-bench report</title>
<style>${style}</style>
<main>
${body.join("\n")}
</main>
${data}</html>
`;
}

/** Throws now what would otherwise be thrown after the load. An existing file keeps its contents. */
export function checkWritable(path: string): void {
  const isNew = !existsSync(path);
  appendFileSync(path, "");
  if (isNew) rmSync(path);
}

/** Returns the run that a page embeds. Throws if the file is not such a page. */
export function readRun(path: string): Run {
  const json = new RegExp(`${dataTag}(.*)</script>`).exec(readFileSync(path, "utf8"))?.[1];
  if (json === undefined) throw new Error(`--compare: ${path} is not a page that --html has written`);
  // JSON stores NaN as null.
  return JSON.parse(json, (_, value: unknown) => value ?? Number.NaN) as Run;
}
