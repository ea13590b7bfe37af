/** The parts of docs/benchmarks.md. Each is one table of selected results, and all together take under an hour. */
import { compare, type Report } from "../compare.js";
import type { BenchOptions } from "../options.js";
import { formatNumber, formatRatios } from "../report.js";
import { median, ratiosOf } from "../statistics.js";
import type { Part } from "./parts.js";

/** A row: its label, the name of a scenario or workload, and the name of one of its results. */
type Figure = readonly [label: string, name: string, result: string];

interface Settings {
  readonly title: string;
  readonly members: number;
  readonly runsMax: number;
  readonly conditions?: Partial<BenchOptions>;
}

/** Formats a value with three significant digits, or as a whole number if it has more. */
const formatValue = (value: number): string => formatNumber(value, value < 10 ? 2 : value < 100 ? 1 : 0);

function rowOf({ readings }: Report, [label, name, result]: Figure): string[] {
  const [ours = [], etcd = []] = (["ours", "etcd"] as const).map((kind) =>
    readings.get(name)![kind].map((run) => run[result] ?? Number.NaN),
  );
  const medians = [ours, etcd].map((values) => formatValue(median(values.filter(Number.isFinite))));
  return [label, ...medians, formatRatios(ratiosOf(ours, etcd))];
}

function overview(name: string, settings: Settings, figures: readonly Figure[]): Part {
  const { title, members, runsMax, conditions } = settings;
  const selection = { members, only: figures.map(([, each]) => each) };
  const measure: Part["measure"] = async (options) => {
    const report = await compare({ ...options, ...conditions }, [selection]);
    const rows = [[title, "etcd-ts", "etcd", "ratio"], ...figures.map((figure) => rowOf(report, figure))];
    return { tables: [rows], noiseWarning: report.noiseWarning };
  };
  return { name, runsMax, measure };
}

const ordinaryPuts: readonly Figure[] = [
  ["200 puts/s: p50, ms", "put-200", "p50"],
  ["200 puts/s: p99, ms", "put-200", "p99"],
  ["200 puts/s: CPU per put, µs", "put-200", "cpu"],
];
const saturatedPuts: Figure = ["1,000 in flight: puts/s", "put-100x10", "rate"];
const saturatedGets: Figure = ["1,000 in flight: linearizable gets/s", "get-linearizable", "rate"];

const apiserverFigures: readonly Figure[] = [
  ["mean `etcd_request_duration_seconds`, ms", "kube-apiserver", "mean"],
  ["CPU per update, µs", "kube-apiserver", "cpu"],
];

const valueSizeFigures = (size: string, name: string): Figure[] => [
  [`${size}: puts/s`, name, "rate"],
  [`${size}: CPU per put, µs`, name, "cpu"],
];

const roundTrip = (peerRttMs: number): Part =>
  overview(
    `rtt-${peerRttMs}ms`,
    { title: `3 members, ${peerRttMs} ms round trip`, members: 3, runsMax: 1, conditions: { peerRttMs } },
    [...ordinaryPuts, saturatedPuts],
  );

export const overviewParts: readonly Part[] = [
  overview("small-values", { title: "3 members, values of 256 bytes", members: 3, runsMax: 3 }, [
    ...ordinaryPuts,
    ["2,000 puts/s: p50, ms", "put-2k", "p50"],
    ["2,000 puts/s: CPU per put, µs", "put-2k", "cpu"],
    ["10,000 puts/s: p99, ms", "put-10k", "p99"],
    ["10,000 puts/s: CPU per put, µs", "put-10k", "cpu"],
    saturatedPuts,
    saturatedGets,
  ]),
  overview("value-sizes", { title: "3 members, clientv3, 32 in flight", members: 3, runsMax: 3 }, [
    ...valueSizeFigures("10 KB", "value-10kb"),
    ...valueSizeFigures("100 KB", "value-100kb"),
    ["100 KB: anonymous memory of a member, MiB", "value-100kb", "memory"],
    ...valueSizeFigures("1 MB", "value-1mb"),
  ]),
  overview(
    "apiserver",
    { title: "3 members, kube-apiserver, 100 updates/s of 6 KB", members: 3, runsMax: 3 },
    apiserverFigures,
  ),
  overview(
    "apiserver-tls",
    { title: "3 members, kube-apiserver with mutual TLS", members: 3, runsMax: 1, conditions: { mutualTls: true } },
    apiserverFigures,
  ),
  overview("recovery", { title: "3 members, recovery", members: 3, runsMax: 1 }, [
    ["the leader is killed: outage, ms", "failover-kill", "outage"],
    ["the leader is paused: outage, ms", "failover-pause", "outage"],
    ["an empty member joins a cluster with 1 GB, ms", "join", "ms"],
  ]),
  roundTrip(1),
  roundTrip(10),
  overview("gateway", { title: "1 member, JSON gateway, 100 connections", members: 1, runsMax: 1 }, [
    ["gets/s with uWebSockets.js", "gateway", "uws range rate"],
    ["puts/s with uWebSockets.js", "gateway", "uws put rate"],
    ["gets/s with Node's server", "gateway", "node range rate"],
    ["puts/s with Node's server", "gateway", "node put rate"],
  ]),
  overview("one-member", { title: "1 member, values of 256 bytes", members: 1, runsMax: 1 }, [
    saturatedPuts,
    saturatedGets,
    ["start with an empty data directory, ms", "content", "startMs"],
    ["resident memory when empty, MiB", "content", "freshMiB"],
    ["resident memory after 100,000 puts, MiB", "content", "loadedMiB"],
    ["restart with those puts, ms", "content", "restartMs"],
  ]),
  overview(
    "first-seconds",
    { title: "3 members, first seconds after a start", members: 3, runsMax: 3, conditions: { cold: true } },
    [["idle: CPU per second, µs", "idle", "cpu"], ...ordinaryPuts, ["2,000 gets/s: p99, ms", "get-2k", "p99"]],
  ),
];
