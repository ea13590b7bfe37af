/**
 * Draws SVG plots that compare two servers or two runs: latency percentiles, puts per second over time, and latency by
 * the size of a load.
 */
import type { Histogram } from "hdr-histogram-js";
import { median, percentileMs } from "./statistics.js";

interface Panel {
  readonly title: string;
  readonly ours: Histogram;
  readonly etcd: Histogram;
}

const panelWidth = 440;
const panelHeight = 300;
const margin = { left: 64, right: 26, top: 34, bottom: 44 };
const columns = 2;
/** The colors of a panel's first and second series. */
const colors = ["#0b6fb8", "#c2571a"] as const;
/** Percentiles that get a tick. The axis is logarithmic in the fraction of slower requests. */
const ticks = [50, 90, 99, 99.9, 99.99];
const stepsPerDecade = 24;
/** Minimum distance between the labels of sizes. */
const labelWidth = 50;

export type Points = readonly (readonly [x: number, y: number])[];

/** One of the two things that a panel compares. Without points, it is left out of the legend. */
export interface Series {
  readonly name: string;
  readonly points: Points;
}

/** Maps a value to a coordinate. */
type Scale = (value: number) => number;

/** One data series of one server or cluster. */
export interface Curve {
  /**
   * The plot that the curve belongs to. Its axes are seconds and puts per second ("failover"), puts per second and
   * latency in ms ("offered-load"), or minutes and the quantity in the title ("hour").
   */
  readonly plot: "failover" | "offered-load" | "hour";
  /** Curves with the same title share a panel. */
  readonly title: string;
  readonly serverKind: "ours" | "etcd";
  readonly points: Points;
}

const byServer = (pointsOf: (kind: Curve["serverKind"]) => Points): Series[] => [
  { name: "etcd-ts", points: pointsOf("ours") },
  { name: "etcd", points: pointsOf("etcd") },
];
const firstRuns = (curves: readonly Curve[]): Series[] =>
  byServer((kind) => curves.find(({ serverKind }) => serverKind === kind)?.points ?? []);
const allRuns = (curves: readonly Curve[]): Series[] =>
  byServer((kind) => curves.filter(({ serverKind }) => serverKind === kind).flatMap(({ points }) => points));

const panels: Readonly<Record<Curve["plot"], (curves: readonly Curve[]) => string>> = {
  failover: drawFailoverPanel,
  "offered-load": (curves) =>
    latencyPanel(curves[0]!.title, allRuns(curves), "offered puts per second (x), latency (y)"),
  hour: drawSoakPanel,
};

/** Draws one panel per scenario, showing latency by percentile. */
export function drawLatencies(panels: readonly Panel[], caption: string): string {
  const draw = (panel: Panel): string =>
    percentilePanel(
      panel.title,
      byServer((kind) => percentilePoints(panel[kind])),
    );
  return svgDocument(panels.map(draw), caption);
}

/**
 * Draws every plot that has curves, and returns the SVGs by plot name. A plot has one panel per title. A time series
 * shows each server's first run, and a latency curve the median and range of all runs.
 */
export function drawCurves(curves: readonly Curve[], caption: string): Map<string, string> {
  const drawn = new Map<string, string>();
  for (const name of new Set(curves.map((curve) => curve.plot))) {
    const plotCurves = curves.filter((curve) => curve.plot === name);
    const titles = [...new Set(plotCurves.map(({ title }) => title))];
    const drawPanel = panels[name];
    drawn.set(
      name,
      svgDocument(
        titles.map((title) => drawPanel(plotCurves.filter((each) => each.title === title))),
        caption,
      ),
    );
  }
  return drawn;
}

interface PercentagePanel {
  readonly title: string;
  readonly rows: readonly { readonly title: string; readonly ours: number; readonly etcd: number }[];
}

/** Draws a pair of horizontal bars for each row of each panel. */
export function drawPercentages(
  percentages: readonly PercentagePanel[],
  { axisTitle, caption }: Readonly<Record<"axisTitle" | "caption", string>>,
): string {
  const drawn = percentages.map(({ title, rows }) => {
    const series = byServer((kind) => rows.map((row, i) => [i, row[kind]]));
    return barPanel(title, series, { rows: rows.map((row) => row.title), axisTitle });
  });
  return svgDocument(drawn, caption);
}

/** Draws horizontal bars. A point is an index into `rows` and a percentage. A dashed line marks `limit`. */
export function barPanel(
  title: string,
  series: readonly Series[],
  { rows, axisTitle, limit }: { readonly rows: readonly string[]; readonly axisTitle: string; readonly limit?: number },
): string {
  const left = 140;
  const barHeight = 9;
  const percentages = series.flatMap(({ points }) => points.map(([, percent]) => percent));
  const percentMax = limit === undefined ? 100 : Math.max(2 * limit, ...percentages);
  const widthOf: Scale = (percent) => 1 + Math.round((percent / percentMax) * (inner.width - left - margin.right));
  const middleOf: Scale = (row) => Math.round(((row + 0.7) * inner.height) / rows.length);
  const grid = rows.map(
    (row, i) => `<text x="${left - 6}" y="${middleOf(i) + 4}" text-anchor="end" fill="#444">${escapeText(row)}</text>`,
  );
  if (limit !== undefined)
    grid.push(`<path d="M${left + widthOf(limit)} 0V${inner.height}" stroke="#444" stroke-dasharray="4"/>`);
  return frame(title, axisTitle, grid, series, (points, color) => {
    const bars = points.map(([row, percent]) => {
      const [top, width] = [middleOf(row) + (color === colors[0] ? -barHeight : 1), widthOf(percent)];
      return (
        `<rect x="${left}" y="${top}" width="${width}" height="${barHeight}" fill="${color}"/>` +
        `<text x="${left + width + 4}" y="${top + barHeight - 1}" font-size="10" fill="${color}">${percent.toFixed(1)}%</text>`
      );
    });
    return bars.join("");
  });
}

export function svgDocument(drawn: readonly string[], caption: string): string {
  const rows = Math.ceil(drawn.length / columns);
  const width = panelWidth * Math.min(columns, drawn.length);
  const height = panelHeight * rows + 24;
  const offset = (i: number): string => `${(i % columns) * panelWidth},${Math.floor(i / columns) * panelHeight}`;
  const body = drawn.map((panel, i) => `<g transform="translate(${offset(i)})">${panel}</g>`);
  return (
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="sans-serif" font-size="12">\n` +
    `<rect width="${width}" height="${height}" fill="#fff"/>\n${body.join("\n")}\n` +
    `<text x="8" y="${height - 8}" fill="#666" font-size="11">${escapeText(caption)}</text>\n</svg>\n`
  );
}

const inner = { width: panelWidth - margin.left - margin.right, height: panelHeight - margin.top - margin.bottom };

function drawFailoverPanel(curves: readonly Curve[]): string {
  const points = curves.flatMap((curve) => curve.points);
  const from = Math.floor(Math.min(...points.map(([seconds]) => seconds)));
  const to = Math.ceil(Math.max(...points.map(([seconds]) => seconds)));
  const top = 1000 * Math.ceil(Math.max(...points.map(([, rate]) => rate)) / 1000) || 1000;
  const x = (seconds: number): number => ((seconds - from) / (to - from)) * inner.width;
  const y = (rate: number): number => inner.height * (1 - rate / top);
  const grid = [
    ...Array.from({ length: to - from + 1 }, (_, i) => verticalLine(x(from + i), inner.height, `${from + i}`)),
    ...[0, 0.5, 1].map((share) => horizontalLine(y(share * top), inner.width, `${share * top}`)),
  ];
  return frame(curves[0]!.title, "time in seconds (x), puts per second (y)", grid, firstRuns(curves), line(x, y));
}

/** Draws a soak test's panel. The y-axis starts at zero, so that growth is shown in proportion. */
function drawSoakPanel(curves: readonly Curve[]): string {
  const points = curves.flatMap((curve) => curve.points);
  const to = Math.max(...points.map(([minute]) => minute));
  const highest = Math.max(...points.map(([, value]) => value));
  const power = 10 ** Math.floor(Math.log10(highest || 1));
  const top = power * Math.ceil(highest / power);
  const x = (minute: number): number => (minute / to) * inner.width;
  const y = (value: number): number => inner.height * (1 - value / top);
  const grid = [
    ...Array.from({ length: 7 }, (_, i) => verticalLine(x((i * to) / 6), inner.height, `${Math.round((i * to) / 6)}`)),
    ...[0, 0.5, 1].map((share) => horizontalLine(y(share * top), inner.width, `${share * top}`)),
  ];
  return frame(curves[0]!.title, "minutes", grid, firstRuns(curves), line(x, y));
}

type DrawSeries = (points: Points, color: string) => string;

function line(x: Scale, y: Scale): DrawSeries {
  return (points, color) => {
    const coordinates = points.map((point) => `${x(point[0]).toFixed(1)},${y(point[1]).toFixed(1)}`);
    return `<polyline fill="none" stroke="${color}" stroke-width="2" points="${coordinates.join(" ")}"/>`;
  };
}

/** Draws a line through the medians of the points with the same x, and a vertical bar for their range. */
function mediansWithRanges(x: Scale, y: Scale): DrawSeries {
  return (points, color) => {
    const steps = [...new Set(points.map(([at]) => at))]
      .sort((a, b) => a - b)
      .map((at) => ({ at, values: points.filter(([each]) => each === at).map(([, value]) => value) }));
    const bars = steps.map(
      ({ at, values }) =>
        `M${x(at).toFixed(1)} ${y(Math.min(...values)).toFixed(1)}V${y(Math.max(...values)).toFixed(1)}`,
    );
    const medians = steps.map(({ at, values }) => [at, median(values)] as const);
    const dots = medians.map(
      ([at, value]) => `<circle cx="${x(at).toFixed(1)}" cy="${y(value).toFixed(1)}" r="3" fill="${color}"/>`,
    );
    return `<path stroke="${color}" d="${bars.join("")}"/>${line(x, y)(medians, color)}${dots.join("")}`;
  };
}

/** Draws latency by the size of a load. Both axes are logarithmic. Points above `limitMs`, a dashed line, are red. */
export function latencyPanel(title: string, series: readonly Series[], axisTitle: string, limitMs?: number): string {
  const points = series.flatMap((each) => each.points);
  // A short run may have no latency samples, so avoid the logarithm of 0.
  const height = (ms: number): number => Math.log10(Math.max(0.1, ms));
  const sizes = [...new Set(points.map(([size]) => size))].sort((a, b) => a - b);
  const [from, to] = [Math.log10(sizes[0]!), Math.log10(sizes.at(-1)!)];
  const heights = [...points.map(([, ms]) => ms), ...(limitMs === undefined ? [] : [limitMs])].map(height);
  const [low, high] = [Math.floor(Math.min(...heights)), Math.floor(Math.max(...heights)) + 1];
  const x = (size: number): number => ((Math.log10(size) - from) / (to - from || 1)) * inner.width;
  const y = (ms: number): number => inner.height * (1 - (height(ms) - low) / (high - low));
  const labeled: number[] = [];
  for (const size of sizes.toReversed())
    if (labeled.length === 0 || x(labeled.at(-1)!) - x(size) >= labelWidth) labeled.push(size);
  const grid = [
    ...labeled.map((size) => verticalLine(x(size), inner.height, size.toLocaleString("en-US"))),
    ...Array.from({ length: high - low + 1 }, (_, i) =>
      horizontalLine(y(10 ** (low + i)), inner.width, powerOfMs(low + i)),
    ),
  ];
  if (limitMs !== undefined)
    grid.push(`<path d="M0 ${y(limitMs).toFixed(1)}H${inner.width}" stroke="#444" stroke-dasharray="4"/>`);
  const marks = points
    .filter(([, ms]) => ms > (limitMs ?? Infinity))
    .map(([size, ms]) => `<circle cx="${x(size).toFixed(1)}" cy="${y(ms).toFixed(1)}" r="5" fill="#b3261e"/>`);
  return frame(title, axisTitle, grid, series, (...line) => mediansWithRanges(x, y)(...line) + marks.join(""));
}

/** Returns latencies in ms by percentile, up to the percentile with about ten requests above it. */
export function percentilePoints(histogram: Histogram): Points {
  const decades = Math.max(2, Math.min(5, Math.log10(histogram.totalCount / 10)));
  return Array.from({ length: Math.floor(decades * stepsPerDecade) + 1 }, (_, step) => {
    const percentile = 100 * (1 - 10 ** (-step / stepsPerDecade));
    return [percentile, percentileMs(histogram, Math.max(0.1, percentile))];
  });
}

/** Draws series of `percentilePoints`. */
export function percentilePanel(title: string, series: readonly Series[]): string {
  const points = series.flatMap((each) => each.points);
  const last = Math.max(...points.map(([percentile]) => percentile));
  const heights = points.map(([, ms]) => Math.log10(ms));
  const [low, high] = [Math.floor(Math.min(...heights)), Math.floor(Math.max(...heights)) + 1];
  const x: Scale = (percentile) => (Math.log10(1 - percentile / 100) / Math.log10(1 - last / 100)) * inner.width;
  const y: Scale = (ms) => inner.height * (1 - (Math.log10(ms) - low) / (high - low));
  const grid = [
    ...ticks.filter((tick) => tick <= last).map((tick) => verticalLine(x(tick), inner.height, `${tick}%`)),
    ...Array.from({ length: high - low + 1 }, (_, i) =>
      horizontalLine(y(10 ** (low + i)), inner.width, powerOfMs(low + i)),
    ),
  ];
  return frame(title, "latency percentile", grid, series, line(x, y));
}

/** Assembles a panel with its legend. The first series is drawn on top. */
function frame(
  title: string,
  axisTitle: string,
  grid: readonly string[],
  series: readonly Series[],
  draw: DrawSeries,
): string {
  const axis =
    `<text x="${inner.width / 2}" y="${inner.height + 34}" text-anchor="middle" fill="#444">` +
    `${escapeText(axisTitle)}</text>`;
  const shown = series.map((each, i) => ({ ...each, color: colors[i]! })).filter(({ points }) => points.length > 0);
  const names = shown.map(({ name, color }) => `<tspan fill="${color}">${escapeText(name)}</tspan>`);
  const legend = `<text x="${inner.width}" y="-8" text-anchor="end">${names.join(" ")}</text>`;
  const curves = shown.map(({ points, color }) => draw(points, color)).reverse();
  return (
    `<g transform="translate(${margin.left},${margin.top})"><text y="-8" font-weight="bold">${escapeText(title)}</text>` +
    `${legend}${axis}${grid.join("")}${curves.join("")}</g>`
  );
}

function verticalLine(x: number, height: number, label: string): string {
  const at = x.toFixed(1);
  return (
    `<line x1="${at}" x2="${at}" y1="0" y2="${height}" stroke="#ddd"/>` +
    `<text x="${at}" y="${height + 16}" text-anchor="middle" fill="#444">${label}</text>`
  );
}

function powerOfMs(exponent: number): string {
  if (exponent < 0) return `${10 ** (exponent + 3)} µs`;
  return exponent < 3 ? `${10 ** exponent} ms` : `${10 ** (exponent - 3)} s`;
}

function horizontalLine(y: number, width: number, label: string): string {
  const at = y.toFixed(1);
  return (
    `<line x1="0" x2="${width}" y1="${at}" y2="${at}" stroke="#ddd"/>` +
    `<text x="-6" y="${(y + 4).toFixed(1)}" text-anchor="end" fill="#444">${label}</text>`
  );
}

export function escapeText(text: string): string {
  return text.replace(/&/g, "&amp;").replace(/</g, "&lt;").replace(/"/g, "&quot;");
}
