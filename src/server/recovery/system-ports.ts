/** Implements ports.ts with the operating system's files, sockets and clock. Thread: main, at startup. */
import { existsSync } from "node:fs";
import { readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { copyDatabase, GrpcClient } from "../../client/index.js";
import type { JobPool } from "../../jobs/index.js";
import { syncPathAsync } from "../../platform/base/index.js";
import { resolveHost } from "../../platform/native/index.js";
import { memberClientOptions } from "../../platform/tls/index.js";
import type { SnapshotMark } from "../../proto/index.js";
import { parseConfState } from "../../state/membership/index.js";
import { readSnapshotPosition, snapshotPath } from "../../storage/snap/index.js";
import type { MemberIdentity } from "../bootstrap/bootstrap.js";
import { makeSnapDir, writeFlushed } from "../cluster/snapshot-files.js";
import { systemClock } from "../member/clock.js";
import type { JoinPorts, PeerEndpoint, SnapshotDownloads } from "./ports.js";

/** Timeout for a membership change requested from a peer. */
const changeTimeoutMs = 10_000;
/** Idle timeout while downloading a snapshot from a member that runs etcd. */
const idleTimeoutMs = 30_000;
/**
 * File name prefix of a download in progress. It matches that of incomplete snapshots, so any later startup removes the
 * file.
 */
const downloadPrefix = "mending.snap.db.tmp-";

export function systemJoinPorts(given: Pick<JoinPorts, "config" | "logger" | "network">): JoinPorts {
  const { config, logger, network } = given;
  const connect: JoinPorts["connect"] = ({ url }) => new GrpcClient(url, changeTimeoutMs, memberClientOptions(config));
  return { config, logger, network, nowMs: systemClock.nowMs, sleep, resolveHost, connect };
}

interface FileDownloadsOptions extends Pick<JoinPorts, "config" | "network"> {
  readonly jobs: Pick<JobPool, "checkSnapshot">;
  readonly identity: MemberIdentity;
  readonly snapDir: string;
}

export const fileDownloads = (options: FileDownloadsOptions): SnapshotDownloads => ({
  has: (index) => existsSync(snapshotPath(options.snapDir, index)),
  fetch: (source, check) => download(options, source, check),
});

/** Uses the peer port, where members trust each other. A member that runs etcd serves snapshots only to clients. */
async function download(
  { config, identity, jobs, network, snapDir }: FileDownloadsOptions,
  { member, url }: PeerEndpoint,
  check: (mark: SnapshotMark) => void,
): Promise<SnapshotMark> {
  await makeSnapDir(snapDir);
  // Each download that an interrupted attempt has left can be as large as the store.
  for (const name of await readdir(snapDir)) if (name.startsWith(downloadPrefix)) await rm(join(snapDir, name));
  const temporary = join(snapDir, `${downloadPrefix}0`);
  const client = new GrpcClient(url, idleTimeoutMs, memberClientOptions(config));
  try {
    const store = await network.fetchStore(member, identity.memberId);
    if (store === null) await copyDatabase(client, temporary);
    else await writeFlushed(temporary, store);
    const { index, term, confState } = readSnapshotPosition(temporary);
    const mark = { index, term, confState: parseConfState(confState) };
    check(mark);
    await jobs.checkSnapshot(temporary, { index, term });
    await rename(temporary, snapshotPath(snapDir, index));
    await syncPathAsync(snapDir);
    return mark;
  } finally {
    client.close();
    await rm(temporary, { force: true });
  }
}
