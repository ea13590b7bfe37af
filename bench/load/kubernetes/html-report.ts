/** The report as one HTML page: the verdict, what was measured, the charts, and the tables. */
import { escapeText, latencyPanel, percentilePanel } from "../plot.js";
import { chart, chartGrid, element, htmlPage, htmlTable, paragraph } from "../running/html-report.js";
import { limitNames, limits, measuredMs, phaseOf, type Trial } from "./limits.js";
import type { Report } from "./report.js";
import { nodesText } from "./verdict.js";

/** Shows a cell with marks in red, and links each mark to its explanation. */
function cellHtml(text: string): string {
  const linked = escapeText(text).replace(/(?<= )\[(\d+)\]/g, '<a href="#mark-$1">[$1]</a>');
  return linked === escapeText(text) ? linked : `<strong>${linked}</strong>`;
}

function sizeCharts(trials: readonly Trial[]): string[] {
  return limitNames.flatMap((name) => {
    const { title, maxMs } = limits[name];
    const points = trials.map((trial) => [trial.nodes, measuredMs(trial, name)] as const).filter(([, ms]) => ms > 0);
    if (points.length < 2) return [];
    return chart(`${title} by number of nodes`, latencyPanel(title, [{ name: "", points }], "nodes", maxMs));
  });
}

function distributionCharts(trial: Trial): string[] {
  return (["steady", "compaction"] as const).flatMap((name) =>
    (["write", "watch"] as const).flatMap((kind) => {
      const points = phaseOf(trial, name)?.percentiles[kind] ?? [];
      const title = `${kind} latency at ${nodesText(trial.nodes)}, ${name}`;
      return points.length === 0 ? [] : chart(title, percentilePanel(title, [{ name: "", points }]));
    }),
  );
}

function chartSection({ trials, verdict }: Report): string[] {
  const bySize = sizeCharts(trials);
  const shown = trials.find(({ nodes }) => nodes === verdict.passedNodes) ?? trials[0];
  const charts = [...bySize, ...(shown ? distributionCharts(shown) : [])];
  if (charts.length === 0) return [paragraph("No latency was measured.")];
  const legend = "A dashed line is a limit, and a red dot a size that missed it. The table below explains each.";
  return [...(bySize.length > 0 ? [paragraph(legend)] : []), chartGrid(charts)];
}

export function reportHtml(report: Report): string {
  const { verdict, members, conditions, measured, estimated, marks, notes } = report;
  const items = marks.map((text, i) => `<li id="mark-${i + 1}">${escapeText(text)}</li>`);
  return htmlPage([
    element("h1", "Kubernetes capacity"),
    `<p class="verdict">${escapeText(verdict.sentences.join(" "))}</p>`,
    element("h2", "Hosts, disks and connections"),
    htmlTable(members, cellHtml),
    htmlTable(conditions),
    ...notes.map(paragraph),
    element("h2", "Measured"),
    ...chartSection(report),
    htmlTable(measured, cellHtml),
    ...(items.length > 0 ? [element("h2", "What the red marks mean"), `<ol>${items.join("\n")}</ol>`] : []),
    ...(estimated.length > 1
      ? [
          element("h2", "Estimated"),
          paragraph(
            "These needs of each member are extrapolated from the measured bytes per node. They allow for ten minutes of history, for the cluster's other data and for 20% of free space. The memory includes the database, as page cache.",
          ),
          htmlTable(estimated),
        ]
      : []),
  ]);
}
