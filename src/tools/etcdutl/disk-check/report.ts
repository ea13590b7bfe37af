/** The result of the disk check, which is also its JSON output, and its formatting as text. */
import { bytesText } from "../../../platform/base/index.js";
import { columnsText, tableText } from "../../cli/index.js";
import { msText, type Latency } from "./latency.js";
import type { Measurements, Role } from "./messages.js";
import type { Recommendation } from "./recommendation.js";
import type { Verdict } from "./verdict.js";

export interface VolumeSummary {
  readonly path: string;
  readonly fileSystem: string | null;
  readonly device: string | null;
  readonly freeBytes: number | null;
}

/** The parts that the check did not reach before the disk hung are null. */
export interface Report extends Verdict {
  readonly volumes: Readonly<Record<Role, VolumeSummary>> | null;
  readonly measurements: Measurements | null;
  /** Also null if the directories are in memory, because the measurements then say nothing about a disk. */
  readonly recommendation: Recommendation | null;
  readonly warnings: readonly string[];
}

/** Formats everything except the warnings. `hasBorders` selects the style of `--write-out=table`. */
export function reportText(
  { verdict, reason, volumes, measurements, recommendation }: Report,
  hasBorders: boolean,
): string {
  const sections = [
    volumes && `WAL:      ${volumeText(volumes.wal)}\nDatabase: ${volumeText(volumes.data)}\n`,
    measurements && latencyTable(measurements, hasBorders),
    `Verdict: ${verdict}. ${reason}\n`,
    recommendation && recommendationText(recommendation),
  ];
  return sections.filter((section) => section !== null).join("\n");
}

function volumeText({ path, fileSystem, device, freeBytes }: VolumeSummary): string {
  const mount = fileSystem === null ? "unknown file system" : `${fileSystem} on ${device}`;
  return `${path} (${mount}${freeBytes === null ? "" : `, ${bytesText(freeBytes)} free`})`;
}

function latencyTable({ alone, duringCommits, databaseCommit }: Measurements, hasBorders: boolean): string {
  const row = (name: string, { samples, p50Ms, p99Ms, p999Ms, maxMs }: Latency): string[] => [
    name,
    String(samples),
    ...[p50Ms, p99Ms, p999Ms, maxMs].map((ms) => (ms === null ? "-" : msText(ms))),
  ];
  const titles = ["operation", "samples", "p50", "p99", "p99.9", "max"];
  const rows = [
    row("WAL fdatasync, alone", alone.fdatasync),
    row("WAL fdatasync, during commits", duringCommits.fdatasync),
    row("WAL write + fdatasync, alone", alone.writeAndFdatasync),
    row("WAL write + fdatasync, during commits", duringCommits.writeAndFdatasync),
    row("Database commit", databaseCommit),
  ];
  return hasBorders ? tableText(titles, rows) : columnsText(titles, rows, Infinity);
}

function recommendationText(recommendation: Recommendation): string {
  const lines = Object.entries(recommendation).map(
    ([flag, { value, reason }]) => `  --${flag}=${value}\n      ${reason}\n`,
  );
  return `Recommended settings (check every node, and use the highest values on all members):\n${lines.join("")}`;
}
