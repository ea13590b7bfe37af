/**
 * Checks that the host allows what a member needs beyond what etcd does. This runs before the data directory is touched,
 * so that etcd can still start on it. The launchers check what Node.js itself needs.
 */
import type { Config } from "../../platform/config/index.js";
import { allowsThreads, allowsUnixSockets, forbiddenCalls } from "../../platform/native/index.js";
import { checkAddressSpace, mapBytesFor } from "../../storage/backend/index.js";

/** Number of threads that every member has yet to start: the edge, two for the WAL, four for libuv, HTTP, and a job. */
const laterThreads = 9;

/** Throws an error that names the setting to change. */
export function checkHost({ quotaBackendBytes }: Config): void {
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
  if (!allowsThreads(laterThreads)) {
    throw new Error(
      "the host allows too few threads. " +
        "Raise the limit to 128 or more (TasksMax and LimitNPROC in a systemd unit, or the container's PID limit)",
    );
  }
}
