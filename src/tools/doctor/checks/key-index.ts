/** The check of the key index, which etcd-ts members limit to a share of their memory limit. */
import { bytesText } from "../../../platform/base/index.js";
import type { ClusterState } from "../state.js";
import { metricOf, namesOf, percent, type Notes } from "./check.js";
import { compactCommand, nearQuotaShare } from "./space-advice.js";

export function checkKeyIndex(state: ClusterState, notes: Notes): void {
  const crowded = state.members.flatMap((member) => {
    const [bytes = 0, limit = Infinity, full] = ["bytes", "limit_bytes", "full"].map(
      (name) => metricOf(member, `etcd_key_index_${name}`).value,
    );
    return bytes >= nearQuotaShare * limit ? [{ member, bytes, limit, isFull: full === 1 }] : [];
  });
  const isFull = crowded.some((each) => each.isFull);
  const compact = compactCommand(state);
  notes.reportIfAny({
    id: "key-index-full",
    severity: isFull ? "critical" : "warning",
    summary: isFull
      ? "The key index has used up its share of the memory limit, so puts are rejected"
      : "The key index has nearly used up its share of the memory limit",
    evidence: crowded.map(
      ({ member, bytes, limit }) =>
        `${member.name}: ${bytesText(bytes)} of ${bytesText(limit)} (${percent(bytes / limit)})`,
    ),
    fix:
      `Raise the memory limit of ${namesOf(crowded.map(({ member }) => member))}, and restart the members one at a time. ` +
      `If you cannot, count the keys and old revisions with \`etcdctl du\`. ` +
      (compact === null ? "" : `If there are many old revisions, run ${compact}. `) +
      "Otherwise find unneeded keys, delete them, and run doctor again.",
  });
}
