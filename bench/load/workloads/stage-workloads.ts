/** Workloads that break the latency of a put down by stage, at 200 evenly spaced puts per second at the leader. */
import { setTimeout as delay } from "node:timers/promises";
import type { Server } from "../server.js";
import type { ServerCluster } from "../server-cluster.js";
import { clusterStages, serverStages, stageDurations } from "../stages/put-stages.js";
import { openChannels, readRecording, startRecording, type Channels } from "../stages/system-calls.js";
import { median } from "../statistics.js";
import type { SystemUnderTest } from "../system-under-test.js";
import { readTimeline } from "../timeline.js";
import type { Readings, Workload, WorkloadContext } from "./workload.js";

const valueBytes = 256;
const singleClient = { connections: 1, streams: 1, warmupMs: 0, valueBytes };

type Stages = Readonly<Record<string, string>>;

async function run(context: WorkloadContext<SystemUnderTest>, stages: Stages, leaderPid: number): Promise<Readings> {
  const { pids, port, name } = context.server;
  await context.warmUp();
  await context.requests({ ...singleClient, measureMs: context.scaled(6000) });
  const [recording, timelineFile] = [context.file("perf.data"), context.file("timeline")];
  const stop = await startRecording(pids, recording);
  if (typeof stop === "string") {
    console.error(`bench: skipping the breakdown by stage: ${stop}`);
    return {};
  }
  const measureMs = context.scaled(5500);
  let channels: Channels;
  try {
    [, channels] = await Promise.all([
      context.requests({ ...singleClient, rate: 200, measureMs, timelineFile }),
      // The client's connection exists only during the load.
      delay(measureMs / 2).then(() => openChannels(pids)),
    ]);
  } finally {
    await stop();
  }
  const calls = await readRecording(recording, channels);
  const timeline = readTimeline(timelineFile);
  for (const file of ["perf.data", "timeline"]) context.remove(file);
  const topology = { leaderPid, followerPids: pids.filter((pid) => pid !== leaderPid), port, valueBytes };
  const puts = timeline
    .filter(([dueUs], i) => dueUs > (timeline[i - 1]?.[1] ?? 0))
    .map(([dueUs, respondedUs]) => {
      const during = calls.filter(({ beginUs, endUs }) => endUs >= dueUs && beginUs <= respondedUs);
      return stageDurations({ dueUs, respondedUs, calls: during }, topology);
    })
    .filter((durations) => durations !== null);
  if (puts.length === 0) throw new Error(`${name}: the system calls of no put could be identified`);
  return {
    ...Object.fromEntries(Object.keys(stages).map((stage, i) => [stage, median(puts.map((put) => put[i]!))])),
    total: median(puts.map((put) => put.reduce((sum, us) => sum + us))),
    traced: (100 * puts.length) / timeline.length,
  };
}

function description(title: string, stages: Stages): Omit<Workload, "run"> {
  return {
    name: "stages",
    title: `${title}: one put by stage, median µs`,
    isDefault: true,
    resultRows: {
      ...Object.fromEntries(Object.entries(stages).map(([stage, label]) => [stage, [label, 0] as const])),
      total: ["whole put", 0],
      traced: ["puts that could be traced, %", 0],
    },
    goals: () => [],
  };
}

export const serverStagesWorkload: Workload<Server> = {
  ...description("1 member", serverStages),
  run: (context) => run(context, serverStages, context.server.pid),
};

export const clusterStagesWorkload: Workload<ServerCluster> = {
  ...description("cluster", clusterStages),
  run: async (context) => {
    if (context.server.pids.length <= 3)
      return await run(context, clusterStages, (await context.server.leader()).member!.pid);
    console.error("bench: skipping the breakdown by stage: it follows one follower, which needs at most three members");
    return {};
  },
};
