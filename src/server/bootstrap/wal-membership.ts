/**
 * Determines the membership that results from the changes that are only in the WAL so far. It applies them to a copy of
 * the stored membership, because a committed change can still be rejected when it is applied.
 *
 * Thread: main, at startup.
 */
import { EntryType, silentLogger } from "../../platform/base/index.js";
import type { ConfState } from "../../proto/index.js";
import {
  acceptedChanges,
  attributesIn,
  confChangesIn,
  formatConfState,
  MembershipStore,
  readConfChange,
  vacanciesAfter,
  hasExisted,
  withLearners,
  type Member,
} from "../../state/membership/index.js";
import { Bucket, MemoryBackend, metaKey } from "../../storage/backend/index.js";
import type { ApplyReady } from "../requests/apply-client.js";
import type { ReplayedLog } from "./bootstrap.js";

export interface StoredMembership {
  readonly log: ReplayedLog;
  readonly ready: Pick<ApplyReady, "confState" | "consistentIndex" | "members" | "removedMembers">;
  /** --max-learners. */
  readonly learnersMax: number;
}

/**
 * Returns the membership after the entry at `lastIndex`, by default the last one that is known to be committed, and the
 * number of successors that are yet to be added.
 */
export function membershipAt(
  { log, ready, learnersMax }: StoredMembership,
  lastIndex = log.hardState?.commit ?? 0,
): { members: Member[]; removed: ReadonlySet<bigint>; confState: ConfState; vacancies: number } {
  const backend = new MemoryBackend();
  backend.put(Bucket.Meta, metaKey.confState, formatConfState(ready.confState ?? log.mark.confState));
  const earlierChanges = [...confChangesIn(log.batches, log.hardState?.commit ?? 0).values()];
  const store = new MembershipStore({
    backend,
    localId: 0n,
    clusterId: 0n,
    learnersMax,
    earlierChanges,
    logger: silentLogger,
  });
  for (const member of ready.members) store.members.set(member.id, member);
  for (const id of ready.removedMembers) store.removed.add(id);
  for (const batch of log.between(ready.consistentIndex + 1, lastIndex)) {
    for (let index = batch.firstIndex; index <= batch.lastIndex; index++) {
      // Attributes add a learner whose addition this member rejected.
      const attributes = attributesIn(batch, index);
      if (attributes !== null) store.setAttributes(attributes.id, attributes.name, attributes.clientURLs);
      if (batch.typeOf(index) === EntryType.ConfChange) store.apply(readConfChange(batch.dataOf(index)));
      if (batch.typeOf(index) === EntryType.ConfChangeV2) store.applyJoint(batch.dataOf(index));
    }
  }
  const members = store.sortedMembers();
  const changes = confChangesIn(log.batches, Math.max(lastIndex, ready.consistentIndex)).values();
  const named = acceptedChanges(changes, log.mark.confState, store).reduce(vacanciesAfter, []);
  const vacancies = named.filter(({ member }) => !hasExisted(store, member.id)).length;
  return { members, removed: store.removed, confState: withLearners(store.confState!, members), vacancies };
}
