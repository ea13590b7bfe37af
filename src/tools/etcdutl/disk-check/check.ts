/** The steps of the disk check: inspect the volumes, measure, and assess the measurements. */
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { durationText, fail, type Environment } from "../../../platform/base/index.js";
import { p999SamplesMin } from "./latency.js";
import type { Measurements, Role } from "./messages.js";
import { requireFreeSpace, volumeWarnings } from "./preflight.js";
import { runProbe, type Stall } from "./probe-process.js";
import { recommend } from "./recommendation.js";
import type { Report, VolumeSummary } from "./report.js";
import { verdictOf } from "./verdict.js";
import { scratchPrefix, type Volume } from "./volume.js";

interface CheckOptions {
  readonly directories: Readonly<Record<Role, string>>;
  readonly fileDirectories: Readonly<Record<Role, string>>;
  readonly durationMs: number;
  readonly stallTimeoutMs: number;
  readonly roundTripMs: number | null;
  readonly environment: Environment;
  /** Receives progress and warnings at once, so that the operator can cancel the check before it affects a member. */
  readonly notify: (line: string) => void;
}

/** Throws CommandError if the check cannot be completed for a reason other than a hung disk. */
export async function checkDisk(options: CheckOptions): Promise<Report> {
  const { directories, fileDirectories, durationMs, notify } = options;
  const inspected = await runProbe({ directories, fileDirectories, durationMs }, options);
  if (inspected.kind === "stall") return hungReport(inspected, options);
  if (inspected.kind !== "volumes") fail("disk check: expected the volumes", { kind: inspected.kind });
  const { wal, data } = inspected.volumes;
  const volumes = { wal: summaryOf(wal), data: summaryOf(data) };
  requireFreeSpace(inspected.volumes);
  const warnings = volumeWarnings(inspected.volumes, directories);
  for (const warning of warnings) notify(`Warning: ${warning}`);

  notify(`Measuring for ${durationText(durationMs)}: first the WAL alone, then during database commits.`);
  const scratch = { wal: scratchIn(wal), data: scratchIn(data) };
  const measured = await runProbe({ directories, fileDirectories, durationMs, scratch }, options);
  if (measured.kind === "stall") return { ...hungReport(measured, options), volumes, warnings };
  if (measured.kind !== "measurements") fail("disk check: expected the measurements", { kind: measured.kind });
  const { measurements } = measured;
  const moreWarnings = measurementWarnings(measurements, durationMs);
  for (const warning of moreWarnings) notify(`Warning: ${warning}`);

  const phases = [measurements.alone.writeAndFdatasync, measurements.duringCommits.writeAndFdatasync];
  const inMemory = [wal, data].filter(({ isInMemory }) => isInMemory);
  return {
    ...verdictOf(phases, [...new Set(inMemory.map(({ path }) => path))]),
    volumes,
    measurements,
    recommendation: inMemory.length > 0 ? null : recommend(phases, options.roundTripMs),
    warnings: [...warnings, ...moreWarnings],
  };
}

const scratchIn = ({ path }: Volume): string => join(path, `${scratchPrefix}${randomUUID()}`);

function summaryOf({ path, mount, freeBytes }: Volume): VolumeSummary {
  return { path, fileSystem: mount?.type ?? null, device: mount?.source ?? null, freeBytes };
}

function hungReport({ role, operation }: Stall, { directories, stallTimeoutMs }: CheckOptions): Report {
  const stall = `The disk of ${directories[role]} made no progress for ${durationText(stallTimeoutMs)} while ${operation}.`;
  const reason = `${stall} The check's files are removed when it responds again.`;
  return { verdict: "hung", reason, volumes: null, measurements: null, recommendation: null, warnings: [] };
}

function measurementWarnings({ alone, duringCommits, isDirect }: Measurements, durationMs: number): string[] {
  const warnings = isDirect ? [] : ["The file system does not support O_DIRECT, so the WAL uses the page cache."];
  const samples = Math.min(alone.fdatasync.samples, duringCommits.fdatasync.samples);
  if (samples >= p999SamplesMin) return warnings;
  // A fifth more than the current rate requires, rounded up to ten seconds.
  const neededMs = 10_000 * Math.ceil((1.2 * durationMs * p999SamplesMin) / samples / 10_000);
  const advice = `Use --duration=${durationText(neededMs)}.`;
  return [...warnings, `A p99.9 needs ${p999SamplesMin} samples, but one phase has only ${samples}. ${advice}`];
}
