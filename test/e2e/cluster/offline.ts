/** Helpers for tests in which a member falls behind its cluster for lack of disk space. */
import { base64, until, type ClusterMember } from "../../support/index.js";

export const offlineMessage = "closing the client listeners";

const isStateChange = (line: string): boolean =>
  [offlineMessage, "storage is degraded", "returned to service"].some((message) => line.includes(message));

/** Writes through `other` until `full`, whose disk has been filled, goes offline. */
export async function writeUntilOffline(full: ClusterMember, other: ClusterMember): Promise<void> {
  const { log } = full.member!;
  // A write can fail on a disk whose reserve the test has just taken, until the member has noticed that.
  await until(() => log.findLast(isStateChange)?.includes('"reason":"disk-full"') === true, `${full.name} is full`);
  // The entries are too large for the member. Their puts are never executed, so the keys stay as they are.
  const failure = [{ request_put: { key: base64("filler"), value: "A".repeat(2e6) } }];
  for (let i = 0; i < 3; i++) await other.callWithRetry("KV/Txn", { failure });
  await until(
    () => log.findLast(isStateChange)!.includes(offlineMessage),
    () => [`${full.name} goes offline`, ...log.slice(-20)].join("\n"),
  );
}
