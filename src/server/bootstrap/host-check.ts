/**
 * Checks that the host allows what a member needs beyond what etcd does. This runs before the data directory is touched,
 * so that etcd can still start on it. The launchers check what Node.js itself needs.
 */
import { cgroupCpuLimit, checkRoomForThreads, type Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import { allowsThreads, allowsUnixSockets, forbiddenCalls } from "../../platform/native/index.js";
import { checkAddressSpace, mapBytesFor } from "../../storage/backend/index.js";

/** Number of threads that every member has yet to start: the edge, two for the WAL, four for libuv, HTTP, and a job. */
const laterThreads = 9;
/** Memory that a member has yet to reserve, in JavaScript threads: apply, HTTP, a job, and as much for the rest. */
const laterReservations = 4;
/** The lowest CPU limit that docs/tuning.md allows, in cores. */
const cpuLimitMin = 0.25;

/** Throws an error that names the setting to change. */
export function checkHost({ quotaBackendBytes }: Config, logger: Logger): void {
  const cpuLimit = cgroupCpuLimit();
  if (cpuLimit < cpuLimitMin) {
    const fields = { "cpu-limit": cpuLimit, "minimum-cpu-limit": cpuLimitMin };
    logger.warn("the CPU limit is too low; this member will start slowly, and may miss heartbeats", fields);
  }
  const calls = forbiddenCalls().join(" ");
  if (calls !== "") {
    throw new Error(
      "the host forbids system calls that a member needs. " +
        `Allow them (SystemCallFilter=${calls} in a systemd unit, or the container's seccomp profile)`,
    );
  }
  if (!allowsUnixSockets()) {
    throw new Error(
      "the host forbids Unix sockets, which connect the threads of a member. " +
        "Allow them (RestrictAddressFamilies=AF_UNIX in a systemd unit, or the container's security profile)",
    );
  }
  // A defragmentation, or a snapshot from the leader, maps a second database.
  checkAddressSpace(2 * mapBytesFor(quotaBackendBytes));
  checkRoomForThreads(laterReservations);
  if (!allowsThreads(laterThreads)) {
    throw new Error(
      "the host allows too few threads. " +
        "Raise the limit to 128 or more (TasksMax and LimitNPROC in a systemd unit, or the container's PID limit)",
    );
  }
}
