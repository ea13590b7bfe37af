/** The live charts of the overview, drawn with uPlot. */
import { useEffect, useRef } from "preact/hooks";
import UPlot from "uplot";
import type { Overview, Sample } from "../../protocol.js";
import { clockText, compactText, sizeText } from "../format.js";

/** These have enough contrast in both themes. */
const colors = ["#4c7ff0", "#14a394", "#a36be8", "#d98a1f", "#d9609b", "#6d9c2c", "#7d8799"];
const budgetColor = "#e0565b";
const axisStyle = { stroke: "#7d8799", font: "11px Inter, system-ui, sans-serif", ticks: { show: false } };
const height = 150;
const spanSecondsMin = 60;

interface ChartProps {
  title: string;
  samples: readonly Sample[];
  series: readonly { readonly label: string; readonly of: (sample: Sample) => number | null }[];
  format: (value: number) => string;
  budget?: { readonly label: string; readonly value: number } | undefined;
}

const millisecondsText = (value: number): string =>
  value < 1000 ? `${compactText(value)} ms` : `${compactText(value / 1000)} s`;

export function Charts({ overview: { samples, members, budgets } }: { overview: Overview }) {
  const perMember = (field: keyof Sample["members"][string]): ChartProps["series"] =>
    members.map(({ name }) => ({ label: name, of: (sample) => sample.members[name]?.[field] ?? null }));
  const throughput: ChartProps["series"] = [
    { label: "Reads", of: (sample) => sample.readsPerSecond },
    { label: "Writes", of: (sample) => sample.writesPerSecond },
  ];
  const quota = Math.min(...members.map(({ status }) => status?.quotaBytes ?? Infinity));
  return (
    <div class="charts">
      <Chart title="Throughput" samples={samples} series={throughput} format={(value) => `${compactText(value)}/s`} />
      <Chart
        title="Latency, p99"
        samples={samples}
        series={perMember("latencyMs")}
        format={millisecondsText}
        budget={{ label: "Budget", value: budgets.latencyMs }}
      />
      <Chart
        title="WAL fsync, p99"
        samples={samples}
        series={perMember("fsyncMs")}
        format={millisecondsText}
        budget={{ label: "Budget", value: budgets.fsyncMs }}
      />
      <Chart
        title="Database size"
        samples={samples}
        series={perMember("dbBytes")}
        format={sizeText}
        budget={quota === Infinity ? undefined : { label: "Quota", value: quota }}
      />
    </div>
  );
}

function optionsOf({ series, format, budget }: ChartProps, width: number): UPlot.Options {
  const drawBudget = (plot: UPlot): void => {
    if (budget === undefined) return;
    const { ctx, bbox } = plot;
    const y = plot.valToPos(budget.value, "y", true);
    ctx.save();
    Object.assign(ctx, { strokeStyle: budgetColor, lineWidth: devicePixelRatio });
    ctx.setLineDash([4 * devicePixelRatio, 4 * devicePixelRatio]);
    ctx.stroke(new Path2D(`M${bbox.left} ${y}h${bbox.width}`));
    ctx.restore();
  };
  return {
    width,
    height,
    padding: [8, 12, 0, 0],
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { range: (_, min, max) => [Math.min(min, max - spanSecondsMin), max] },
      y: { range: (_, __, max) => [0, 1.15 * Math.max(max ?? 0, budget?.value ?? 1)] },
    },
    axes: [
      {
        ...axisStyle,
        size: 24,
        space: 90,
        grid: { show: false },
        values: (_, ticks) => ticks.map((tick) => clockText(1000 * tick)),
      },
      {
        ...axisStyle,
        size: 58,
        space: 32,
        grid: { stroke: "#7d879926", width: 1 },
        values: (_, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      ...series.map(({ label }, i): UPlot.Series => {
        const stroke = colors[i % colors.length]!;
        // Without a cursor, the legend shows the latest value.
        const value: UPlot.Series.Value = (plot, _, index, at) => {
          const shown = plot.data[index]?.[at ?? plot.data[0].length - 1];
          return shown === null || shown === undefined ? "–" : format(shown);
        };
        return {
          label,
          stroke,
          fill: `${stroke}12`,
          width: 1.75,
          value,
          points: { size: 3, fill: stroke, space: 0, show: true, filter: isolatedPoints },
        };
      }),
    ],
    hooks: { draw: [drawBudget] },
  };
}

/** Returns the points that have no neighbor, and so would not be part of a line. */
function isolatedPoints(plot: UPlot, index: number): number[] {
  const values = Array.from(plot.data[index]!, (value) => value ?? null);
  return [...values.keys()].filter((at) => values[at] !== null && (values[at - 1] ?? values[at + 1] ?? null) === null);
}

function Chart(props: ChartProps) {
  const { title, samples, series, format, budget } = props;
  const holder = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | null>(null);
  const data: UPlot.AlignedData = [
    samples.map(({ timeMs }) => timeMs / 1000),
    ...series.map(({ of }) => samples.map(of)),
  ];
  useEffect(() => {
    const element = holder.current!;
    const created = new UPlot(optionsOf(props, element.clientWidth), data, element);
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height }));
    observer.observe(element);
    plot.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [series.map(({ label }) => label).join(), budget?.value]);
  useEffect(() => plot.current?.setData(data), [samples]);
  return (
    <section class="card chart">
      <div class="row spread">
        <h2>{title}</h2>
        {budget && (
          <span class="budget">
            {budget.label} {format(budget.value)}
          </span>
        )}
      </div>
      <div ref={holder} />
    </section>
  );
}
