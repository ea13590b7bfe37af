/** The file that records a member's last --quota-backend-bytes, so that a conversion to etcd can check it. */
import { readWritten, writeDurably, type Logger } from "../../platform/base/index.js";
import { inheritOwner } from "./directories.js";
import type { MemberPaths } from "./member-paths.js";

/** Returns the recorded value of the flag, or undefined if there is none. */
export function notedQuota({ quotaNote }: MemberPaths): number | undefined {
  const value = Number.parseFloat(readWritten(quotaNote));
  return Number.isNaN(value) ? undefined : value;
}

/** Records the value of the flag. A failure is only logged, because a member must start on a full disk. */
export function noteQuota(paths: MemberPaths, quotaBackendBytes: number, logger: Logger): void {
  try {
    if (notedQuota(paths) === quotaBackendBytes) return;
    writeDurably(paths.quotaNote, `${quotaBackendBytes}\n`);
    inheritOwner(paths.quotaNote);
  } catch (error) {
    logger.warn("failed to record the quota", { path: paths.quotaNote, error });
  }
}
