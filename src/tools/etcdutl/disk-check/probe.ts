/** The work of the probe process, which performs every disk operation of the check. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { volumeShares, volumeSpaceSync } from "../../../storage/backend/index.js";
import { DatabaseLoad } from "./database-load.js";
import type { Measurements, ProbeResult, ProbeTask, Role, Supervisor } from "./messages.js";
import { inspectVolume, type Volume } from "./volume.js";
import { WalLoad } from "./wal-load.js";

export async function runProbeTask(
  { directories, fileDirectories, durationMs, scratch }: ProbeTask,
  supervisor: Supervisor,
): Promise<ProbeResult> {
  if (scratch !== undefined)
    return { kind: "measurements", measurements: await measure(scratch, durationMs, supervisor) };
  const inspect = (role: Role): Volume => {
    supervisor.activity(role, "inspecting the file system");
    const volume = inspectVolume(directories[role], fileDirectories[role]);
    supervisor.activity(role, null);
    return volume;
  };
  return { kind: "volumes", volumes: { data: inspect("data"), wal: inspect("wal") } };
}

async function measure(
  scratch: Readonly<Record<Role, string>>,
  durationMs: number,
  supervisor: Supervisor,
): Promise<Measurements> {
  for (const role of ["data", "wal"] as const) {
    supervisor.activity(role, "creating a directory");
    mkdirSync(scratch[role], { mode: 0o700 });
    supervisor.activity(role, null);
  }
  const database = new DatabaseLoad(join(scratch.data, "db"), supervisor);
  const { segmentBytes } = volumeShares(volumeSpaceSync(scratch.wal).volumeBytes);
  const wal = await WalLoad.start(join(scratch.wal, "wal"), segmentBytes, supervisor);
  const alone = await wal.measure(durationMs / 2);
  database.start();
  const duringCommits = await wal.measure(durationMs / 2);
  return { alone, duringCommits, databaseCommit: await database.stop(), isDirect: wal.isDirect };
}
