/** Injects a scheduled fault into a deployment, and repairs it. */
import { execFile } from "node:child_process";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { freePorts, ourBinaries, until, type ClusterMember } from "../../support/index.js";
import { writeBurst } from "../cluster/sick-cluster.js";
import type { DiskSettings } from "../power-loss/volatile-disk.js";
import type { Deployment } from "./deployment.js";
import { setHealthCheckPort } from "./programs.js";
import type { ScheduledFault } from "./schedule.js";

const stalledSyncs = { all: /./, wal: /\/wal\//, snap: /\/snap\// };

/**
 * etcd has no drain, so its members run undisturbed. Only HAProxy's health check fails, as for a drained member.
 * Otherwise HAProxy would send a third of etcd's calls to a member with a second fault, but half of etcd-ts's.
 */
async function imitateDrain(deployment: Deployment, member: ClusterMember, durationMs: number): Promise<void> {
  const backend = deployment.members.indexOf(member);
  const [closedPort] = await freePorts(1);
  await setHealthCheckPort(deployment.directory, backend, closedPort!);
  await delay(durationMs);
  await setHealthCheckPort(deployment.directory, backend, member.clientPort);
}

async function drain(deployment: Deployment, member: ClusterMember, durationMs: number): Promise<void> {
  const { header } = await deployment.call("Maintenance/Status", {}, member);
  const id = BigInt((header as { member_id: string }).member_id).toString(16);
  const flags = [`--endpoints=127.0.0.1:${deployment.members[2]!.clientPort}`, "--command-timeout=60s"];
  // A drain is rejected while another member has a fault, or responds late.
  const etcdctl = (verb: string): Promise<void> => {
    let lastError = "";
    const succeeds = (): Promise<boolean> =>
      promisify(execFile)(ourBinaries.etcdctl, [...flags, ...deployment.userFlags, "member", verb, id]).then(
        () => true,
        (error: Error) => ((lastError = error.message), delay(1000, false)),
      );
    return until(succeeds, () => lastError);
  };
  await etcdctl("drain");
  await delay(durationMs);
  await etcdctl("undrain");
}

/** Resolves when the fault has been repaired. `leader` is the index of the leader at the start of the schedule. */
export async function runFault(deployment: Deployment, fault: ScheduledFault, leader: number): Promise<void> {
  await delay(fault.startMs);
  const { machines, members } = deployment;
  const member = members[fault.member]!;
  const process = member.member!;
  const during = async (inject: () => unknown, repair: () => unknown): Promise<void> => {
    await inject();
    await delay(fault.durationMs);
    await repair();
  };
  const withDisk = (settings: DiskSettings): Promise<void> =>
    during(
      () => machines.configureDisk(member, settings),
      () => machines.configureDisk(member, {}),
    );
  const without = (peers: readonly ClusterMember[]): Promise<void> =>
    during(
      () => machines.cut(member, peers),
      () => machines.healNetwork(),
    );
  switch (fault.kind) {
    case "stall":
      return withDisk({ stalledSyncs: stalledSyncs[fault.files] });
    case "slow disk":
      return withDisk({ syncMsMin: fault.syncMs, syncMsMax: fault.syncMs });
    case "low disk":
    case "full disk":
      return withDisk({ freeBytes: fault.freeMebibytes << 20 });
    case "partial partition":
      return without([members[leader === fault.member ? 1 - leader : leader]!]);
    case "full partition":
      return without(members.filter((each) => each !== member));
    case "pause":
      return during(
        () => process.signal("SIGSTOP"),
        () => process.signal("SIGCONT"),
      );
    case "restart":
      return during(
        () => (fault.signal === "SIGKILL" ? process.kill() : process.stop()),
        () => deployment.revive(member),
      );
    case "burst":
      return writeBurst((request) => deployment.call("KV/Put", request), fault.durationMs);
    case "drain":
      return (deployment.server === "etcd" ? imitateDrain : drain)(deployment, member, fault.durationMs);
  }
}
