/**
 * Draws SVG plots that compare the servers: latency percentiles, puts per second over time, and latency by offered load
 * and by Kubernetes cluster size.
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
const colors = { ours: "#0b6fb8", etcd: "#c2571a" } as const;
/** Percentiles that get a tick. The axis is logarithmic in the fraction of slower requests. */
const ticks = [50, 90, 99, 99.9, 99.99];
const stepsPerDecade = 24;

/** One data series of one server or cluster. */
export interface Curve {
  /**
   * The plot that the curve belongs to. Its axes are seconds and puts per second ("failover"), nodes and write p99 in
   * ms ("kubernetes"), puts per second and latency in ms ("offered-load"), or minutes and the quantity in the title
   * ("hour").
   */
  readonly plot: "failover" | "kubernetes" | "offered-load" | "hour";
  /** Curves with the same title share a panel. */
  readonly title: string;
  readonly serverKind: "ours" | "etcd";
  readonly points: readonly (readonly [x: number, y: number])[];
}

const panels: Readonly<Record<Curve["plot"], (curves: readonly Curve[]) => string>> = {
  failover: drawFailoverPanel,
  kubernetes: (curves) => drawLatencyPanel(curves, "nodes (x), write p99 (y)", 3),
  "offered-load": (curves) => drawLatencyPanel(curves, "offered puts per second (x), latency (y)", 2),
  hour: drawSoakPanel,
};

/** Draws one panel per scenario, showing latency by percentile. */
export function drawLatencies(panels: readonly Panel[], caption: string): string {
  return svgDocument(panels.map(drawPanel), caption);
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
  return svgDocument(
    percentages.map((panel) => drawPercentagePanel(panel, axisTitle)),
    caption,
  );
}

function drawPercentagePanel({ title, rows }: PercentagePanel, axisTitle: string): string {
  const left = 140;
  const barHeight = 9;
  const drawn = rows.map((row, i) => {
    const middle = Math.round(((i + 0.7) * inner.height) / rows.length);
    const bar = (name: keyof typeof colors, top: number): string => {
      const width = 1 + Math.round((row[name] / 100) * (inner.width - left - margin.right));
      return (
        `<rect x="${left}" y="${top}" width="${width}" height="${barHeight}" fill="${colors[name]}"/>` +
        `<text x="${left + width + 4}" y="${top + barHeight - 1}" font-size="10" fill="${colors[name]}">${row[name].toFixed(1)}%</text>`
      );
    };
    const label = `<text x="${left - 6}" y="${middle + 4}" text-anchor="end" fill="#444">${escapeText(row.title)}</text>`;
    return `${label}${bar("ours", middle - barHeight)}${bar("etcd", middle + 1)}`;
  });
  return frame(title, axisTitle, drawn.join(""));
}

function svgDocument(drawn: readonly string[], caption: string): string {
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
  return frame(curves[0]!.title, "time in seconds (x), puts per second (y)", `${grid.join("")}${lines(curves, x, y)}`);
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
  return frame(curves[0]!.title, "minutes", `${grid.join("")}${lines(curves, x, y)}`);
}

/** Draws each server's curve. `x` and `y` map values to coordinates. */
function lines(curves: readonly Curve[], x: (value: number) => number, y: (value: number) => number): string {
  const line = (name: keyof typeof colors): string => {
    const points = curves.find(({ serverKind }) => serverKind === name)?.points ?? [];
    if (points.length === 0) return "";
    const coordinates = points.map((point) => `${x(point[0]).toFixed(1)},${y(point[1]).toFixed(1)}`);
    return `<polyline fill="none" stroke="${colors[name]}" stroke-width="2" points="${coordinates.join(" ")}"/>`;
  };
  return `${line("etcd")}${line("ours")}`;
}

/** Draws a line through each server's medians, and a vertical bar for the range of the runs at each point. */
function mediansWithRanges(
  curves: readonly Curve[],
  x: (value: number) => number,
  y: (value: number) => number,
): string {
  const draw = (serverKind: Curve["serverKind"]): string => {
    const points = curves.filter((curve) => curve.serverKind === serverKind).flatMap((curve) => curve.points);
    const steps = [...new Set(points.map(([at]) => at))]
      .sort((a, b) => a - b)
      .map((at) => ({ at, values: points.filter(([each]) => each === at).map(([, value]) => value) }));
    const bars = steps.map(
      ({ at, values }) =>
        `M${x(at).toFixed(1)} ${y(Math.min(...values)).toFixed(1)}V${y(Math.max(...values)).toFixed(1)}`,
    );
    const medians = steps.map(({ at, values }) => [at, median(values)] as const);
    const line = lines([{ ...curves[0]!, serverKind, points: medians }], x, y);
    return steps.length === 0 ? "" : `<path stroke="${colors[serverKind]}" d="${bars.join("")}"/>${line}`;
  };
  return `${draw("etcd")}${draw("ours")}`;
}

/** Draws latency by the size of a load, labeling every `labelStep`th size. Both axes are logarithmic. */
function drawLatencyPanel(curves: readonly Curve[], axisTitle: string, labelStep: number): string {
  const points = curves.flatMap((curve) => curve.points);
  // A short run may have no latency samples, so avoid the logarithm of 0.
  const height = (ms: number): number => Math.log10(Math.max(0.1, ms));
  const sizes = [...new Set(points.map(([size]) => size))].sort((a, b) => a - b);
  const [from, to] = [Math.log10(sizes[0]!), Math.log10(sizes.at(-1)!)];
  const heights = points.map(([, ms]) => height(ms));
  const [low, high] = [Math.floor(Math.min(...heights)), Math.floor(Math.max(...heights)) + 1];
  const x = (size: number): number => ((Math.log10(size) - from) / (to - from || 1)) * inner.width;
  const y = (ms: number): number => inner.height * (1 - (height(ms) - low) / (high - low));
  const labeled = sizes.filter((_, i) => (sizes.length - 1 - i) % labelStep === 0);
  const grid = [
    ...labeled.map((size) => verticalLine(x(size), inner.height, size.toLocaleString("en-US"))),
    ...Array.from({ length: high - low + 1 }, (_, i) =>
      horizontalLine(y(10 ** (low + i)), inner.width, powerOfMs(low + i)),
    ),
  ];
  return frame(curves[0]!.title, axisTitle, `${grid.join("")}${mediansWithRanges(curves, x, y)}`);
}

function drawPanel({ title, ours, etcd }: Panel): string {
  // Extend the axis only to percentiles with about ten requests above them.
  const decades = Math.max(2, Math.min(5, Math.log10(Math.min(ours.totalCount, etcd.totalCount) / 10)));
  const x = (percentile: number): number => (-Math.log10(1 - percentile / 100) / decades) * inner.width;
  const last = 100 * (1 - 10 ** -decades);
  const values = [ours, etcd].flatMap((h) => [percentileMs(h, 0.1), percentileMs(h, last)]);
  const low = Math.floor(Math.log10(Math.min(...values)));
  const high = Math.ceil(Math.log10(Math.max(...values)));
  const y = (ms: number): number => inner.height * (1 - (Math.log10(ms) - low) / (high - low));
  const curve = (name: keyof typeof colors, histogram: Histogram): string => {
    const points: string[] = [];
    for (let step = 0; step <= decades * stepsPerDecade; step++) {
      const percentile = 100 * (1 - 10 ** (-step / stepsPerDecade));
      const ms = Math.max(10 ** low, percentileMs(histogram, percentile));
      points.push(`${x(percentile).toFixed(1)},${y(ms).toFixed(1)}`);
    }
    return `<polyline fill="none" stroke="${colors[name]}" stroke-width="2" points="${points.join(" ")}"/>`;
  };
  const grid = [
    ...ticks.filter((tick) => tick <= last).map((tick) => verticalLine(x(tick), inner.height, `${tick}%`)),
    ...Array.from({ length: high - low + 1 }, (_, i) =>
      horizontalLine(y(10 ** (low + i)), inner.width, powerOfMs(low + i)),
    ),
  ];
  return frame(title, "latency percentile", `${grid.join("")}${curve("etcd", etcd)}${curve("ours", ours)}`);
}

/** Adds the title, legend and axis label to a panel's curves. */
function frame(title: string, axisTitle: string, curves: string): string {
  const axis =
    `<text x="${inner.width / 2}" y="${inner.height + 34}" text-anchor="middle" fill="#444">` +
    `${escapeText(axisTitle)}</text>`;
  const etcd = curves.includes(colors.etcd) ? ` <tspan fill="${colors.etcd}">etcd</tspan>` : "";
  const legend = `<text x="${inner.width}" y="-8" text-anchor="end"><tspan fill="${colors.ours}">etcd-ts</tspan>${etcd}</text>`;
  return (
    `<g transform="translate(${margin.left},${margin.top})"><text y="-8" font-weight="bold">${escapeText(title)}</text>` +
    `${legend}${axis}${curves}</g>`
  );
}

function verticalLine(x: number, height: number, label: string): string {
  const at = x.toFixed(1);
  return (
    `<line x1="${at}" x2="${at}" y1="0" y2="${height}" stroke="#ddd"/>` +
    `<text x="${at}" y="${height + 16}" text-anchor="middle" fill="#444">${label}</text>`
  );
}

const powerOfMs = (exponent: number): string => (exponent < 0 ? `${10 ** (exponent + 3)} µs` : `${10 ** exponent} ms`);

function horizontalLine(y: number, width: number, label: string): string {
  const at = y.toFixed(1);
  return (
    `<line x1="0" x2="${width}" y1="${at}" y2="${at}" stroke="#ddd"/>` +
    `<text x="-6" y="${(y + 4).toFixed(1)}" text-anchor="end" fill="#444">${label}</text>`
  );
}

function escapeText(text: string): string {
  return text.replace(/&/g, "&amp;").replace(/</g, "&lt;");
}
