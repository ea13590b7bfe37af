/**
 * The cluster's membership as applied on this member, persisted in the backend's buckets. Every change comes from a
 * Raft entry and is written in that entry's transaction.
 *
 * Thread: apply.
 */
import { assert, type Logger } from "../../platform/base/index.js";
import { Bucket, clusterVersionKey, metaKey, type Backend } from "../../storage/backend/index.js";
import { applyConfChange, applyJointChange, withLearners } from "./conf-state.js";
import { formatConfState, formatMember, parseConfState, parseMember } from "./member-json.js";
import { memberIdText, type Member } from "./member.js";
import { replacementOf } from "./replacement.js";
import { validateConfChange, type ConfChange, type Membership } from "./rules.js";
import { ErrNoReplacement, type EtcdErrorClass } from "../../proto/errors/index.js";
import { clusterVersionText, compareMajorMinor, parseVersion, serverVersionText, type Version } from "./version.js";
import { ConfChangeType, type ConfState, emptyConfState } from "../../proto/index.js";

/** The state of a downgrade, as stored. */
export interface DowngradeInfo {
  readonly enabled: boolean;
  /** "" when not enabled. */
  readonly targetVersion: string;
}

/** Thrown when a committed entry is inconsistent with this member's state or version. The member must stop. */
class MembershipError extends Error {
  override readonly name = "MembershipError";
}

/** Number of rejected changes that are kept, in case other members have accepted them. */
const rejectedMax = 16;
const downgradeKey = Buffer.from("downgrade");
const removedMark = Buffer.from("removed");
/** The oldest storage schema that records its own version. */
const storageVersionMin: Version = { major: 3, minor: 6, patch: 0 };

const isAddition = (type: ConfChangeType): boolean =>
  type === ConfChangeType.AddNode || type === ConfChangeType.AddLearnerNode;

function memberKey(id: bigint): Uint8Array {
  return Buffer.from(memberIdText(id));
}

function text(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString();
}

interface MembershipStoreOptions {
  readonly backend: Backend;
  readonly localId: bigint;
  readonly clusterId: bigint;
  readonly learnersMax: number;
  /** The changes in the WAL, which an earlier process may have rejected. */
  readonly earlierChanges?: readonly ConfChange[] | undefined;
  readonly logger: Logger;
}

export class MembershipStore implements Membership {
  readonly members = new Map<bigint, Member>();
  readonly removed = new Set<bigint>();
  readonly #options: MembershipStoreOptions;
  #confState: ConfState | null = null;
  #clusterVersion: Version | null = null;
  #storageVersion = "";
  #downgrade: DowngradeInfo = { enabled: false, targetVersion: "" };
  /** The latest changes that this process has rejected. */
  #rejected: readonly ConfChange[] = [];

  /** Loads the membership from the backend. */
  constructor(options: MembershipStoreOptions) {
    this.#options = options;
    const { backend } = options;
    for (const { key, value } of backend.entries(Bucket.Members)) {
      this.members.set(BigInt(`0x${text(key)}`), parseMember(value));
    }
    for (const { key } of backend.entries(Bucket.MembersRemoved)) this.removed.add(BigInt(`0x${text(key)}`));
    const confState = backend.get(Bucket.Meta, metaKey.confState);
    if (confState !== undefined) this.#confState = parseConfState(confState);
    const version = backend.get(Bucket.Cluster, clusterVersionKey);
    if (version !== undefined) this.#clusterVersion = this.#parseClusterVersion(text(version));
    const storage = backend.get(Bucket.Meta, metaKey.storageVersion);
    if (storage !== undefined) this.#storageVersion = text(storage);
    const downgrade = backend.get(Bucket.Cluster, downgradeKey);
    if (downgrade !== undefined) this.#loadDowngrade(downgrade);
  }

  /** Replaces this store's state with that of `other`, which was loaded from a snapshot. */
  adopt(other: MembershipStore): void {
    this.members.clear();
    for (const [id, member] of other.members) this.members.set(id, member);
    this.removed.clear();
    for (const id of other.removed) this.removed.add(id);
    this.#confState = other.#confState;
    this.#clusterVersion = other.#clusterVersion;
    this.#storageVersion = other.#storageVersion;
    this.#downgrade = other.#downgrade;
  }

  /** Loads a store with the same options from another backend, to be passed to `adopt`. */
  loadFrom(backend: Backend): MembershipStore {
    return new MembershipStore({ ...this.#options, backend });
  }

  /** The stored ConfState, or null in a new backend. */
  get confState(): ConfState | null {
    return this.#confState;
  }

  /** The cluster version, such as "3.7.0", or null until one is set. */
  get clusterVersion(): string | null {
    const version = this.#clusterVersion;
    return version === null ? null : `${version.major}.${version.minor}.${version.patch}`;
  }
  /** Returns whether the cluster version is set and its major.minor is at least that of `version`. */
  isAtLeast(version: Version): boolean {
    return this.#clusterVersion !== null && compareMajorMinor(this.#clusterVersion, version) >= 0;
  }

  /** The stored schema version, or "" until one is stored. */
  get storageVersion(): string {
    return this.#storageVersion;
  }

  get downgrade(): DowngradeInfo {
    return this.#downgrade;
  }

  get localIsLearner(): boolean {
    return this.members.get(this.#options.localId)?.isLearner ?? false;
  }

  /** Returns the members sorted by ID. */
  sortedMembers(): Member[] {
    return [...this.members.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  /**
   * Validates and applies a conf change. Returns the error class if it is rejected. Otherwise returns null, and the
   * caller must store the new `confState` with the entry.
   */
  apply(change: ConfChange): EtcdErrorClass | null {
    const error = this.#validate(change);
    if (error !== null) {
      this.#options.logger.error("Validation on configuration change failed", {
        shouldApplyV3: true,
        error: error.message,
      });
      return error;
    }
    this.#confState = applyConfChange(this.#confState ?? emptyConfState, change.type, change.nodeId);
    this.#trackReplacement(change);
    switch (change.type) {
      case ConfChangeType.AddNode:
      case ConfChangeType.AddLearnerNode:
        this.#add(change);
        break;
      case ConfChangeType.RemoveNode:
        this.#remove(change.nodeId);
        break;
      case ConfChangeType.UpdateNode:
        this.#update(change);
        break;
    }
    this.#confState = withLearners(this.#confState, this.sortedMembers());
    return null;
  }

  #validate(change: ConfChange): EtcdErrorClass | null {
    const { context, nodeId } = change;
    if (context?.onlyIfLearner && this.members.get(nodeId)?.isLearner === false) return ErrNoReplacement;
    // etcd and earlier releases state no limit. They apply their own flag to their entries, so this member must too.
    const error = validateConfChange(this, change, context?.maxLearners ?? this.#options.learnersMax);
    if (error !== null) this.#rejected = [change, ...this.#rejected].slice(0, rejectedMax);
    return error;
  }

  /**
   * Returns the row for a member that is running, although this member has rejected it. A peer with a higher
   * --max-learners has then accepted it, and may promote it. It enters the ConfState with the next change.
   */
  #acceptLate(id: bigint): Member {
    const { earlierChanges = [], learnersMax, localId, logger } = this.#options;
    const change = [...this.#rejected, ...earlierChanges].find(
      ({ type, nodeId, context }) => nodeId === id && isAddition(type) && context?.isPromote === false,
    );
    const memberId = memberIdText(id);
    // A tool that replays a Raft log does not know --max-learners, and takes no part in elections.
    if (localId !== 0n) {
      if (change?.type === ConfChangeType.AddNode)
        throw new MembershipError(
          `the cluster has added voter ${memberId}, but this member has not; replace this member`,
        );
      const fields = { ...this.#logFields(), "member-id": memberId, "max-learners": learnersMax };
      logger.error("members disagreed on adding a learner; remove it, and add it again", fields);
    }
    if (change !== undefined) this.#trackReplacement(change);
    const peerURLs = change?.context?.member.peerURLs ?? [`http://${memberId}.invalid:2380`];
    return { id, name: "", peerURLs, clientURLs: [], isLearner: true };
  }

  /** Applies a ConfChangeV2. The caller must store the new `confState` with the entry. */
  applyJoint(data: Uint8Array): void {
    const before = withLearners(this.#confState ?? emptyConfState, this.sortedMembers());
    const { learners } = (this.#confState = applyJointChange(before, data));
    for (const member of this.sortedMembers()) {
      const isLearner = learners.includes(member.id);
      if (isLearner === member.isLearner) continue;
      this.#save({ ...member, isLearner });
      const message = isLearner ? "demoted a member that is being replaced" : "promoted a replacing member";
      this.#options.logger.info(message, { ...this.#logFields(), "member-id": memberIdText(member.id) });
    }
  }

  /**
   * Starts or abandons a replacement, as a side effect of a valid change. A replacement never causes a change to be
   * rejected here, because an etcd member would accept it.
   */
  #trackReplacement({ type, nodeId, context }: ConfChange): void {
    const current = replacementOf(this.members);
    if (current === null) {
      const old = type === ConfChangeType.AddLearnerNode ? this.members.get(context?.replaces ?? 0n) : undefined;
      if (old?.isLearner === false) this.#save({ ...old, replacedBy: nodeId });
      return;
    }
    // Once the old member is demoted, only its removal or its promotion ends the replacement.
    const isAbandoned =
      current.stage === "demoted"
        ? nodeId === current.oldId && type === ConfChangeType.AddNode
        : nodeId === current.newId && type !== ConfChangeType.UpdateNode;
    if (!isAbandoned) return;
    const { replacedBy: _, ...old } = this.members.get(current.oldId)!;
    this.#save(old);
  }

  /** Returns the ConfState encoded as etcd stores it, or undefined in a new backend. */
  confStateBytes(): Uint8Array | undefined {
    return this.#confState === null ? undefined : formatConfState(this.#confState);
  }

  /**
   * Applies ClusterMemberAttrSet, the attributes that a member publishes. Returns false and does nothing if the member
   * has been removed. An unknown member is added as a learner.
   */
  setAttributes(id: bigint, name: string, clientURLs: readonly string[]): boolean {
    if (!this.removed.has(id)) {
      const member = this.members.get(id) ?? this.#acceptLate(id);
      this.#save({ ...member, name, clientURLs: [...clientURLs] });
      return true;
    }
    this.#options.logger.warn("skipped attributes update of removed member", {
      ...this.#logFields(),
      "updated-peer-id": memberIdText(id),
    });
    return false;
  }

  /** Applies ClusterVersionSet. From 3.6 on, the storage version follows the cluster version. */
  setClusterVersion(versionText: string): void {
    const { backend, logger } = this.#options;
    const version = this.#parseClusterVersion(versionText);
    const before = this.#clusterVersion;
    if (before === null) {
      logger.info("set initial cluster version", {
        ...this.#logFields(),
        "cluster-version": clusterVersionText(version),
      });
    } else {
      logger.info("updated cluster version", {
        ...this.#logFields(),
        from: clusterVersionText(before),
        to: clusterVersionText(version),
      });
    }
    this.#clusterVersion = version;
    backend.put(Bucket.Cluster, clusterVersionKey, Buffer.from(this.clusterVersion ?? ""));
    if (compareMajorMinor(version, storageVersionMin) < 0) return;
    this.#storageVersion = `${clusterVersionText(version)}.0`;
    backend.put(Bucket.Meta, metaKey.storageVersion, Buffer.from(this.#storageVersion));
  }

  setDowngrade(enabled: boolean, targetVersion: string): void {
    this.#downgrade = { enabled, targetVersion: enabled ? targetVersion : "" };
    const row = JSON.stringify({ "target-version": this.#downgrade.targetVersion, enabled });
    this.#options.backend.put(Bucket.Cluster, downgradeKey, Buffer.from(row));
  }

  #logFields(): Readonly<Record<string, string>> {
    return {
      "cluster-id": memberIdText(this.#options.clusterId),
      "local-member-id": memberIdText(this.#options.localId),
    };
  }

  /** Parses a cluster version. Throws if it is newer than this server, which then must not run. */
  #parseClusterVersion(versionText: string): Version {
    const version = parseVersion(versionText);
    if (version === undefined) throw new MembershipError(`invalid cluster version ${versionText}`);
    const server = parseVersion(serverVersionText);
    assert(server !== undefined, "invalid server version");
    if (compareMajorMinor(server, version) < 0) {
      throw new MembershipError(
        `invalid downgrade; server version ${serverVersionText} is lower than determined cluster version ${versionText}`,
      );
    }
    return version;
  }

  #loadDowngrade(bytes: Uint8Array): void {
    const row = JSON.parse(text(bytes)) as { enabled?: unknown; "target-version"?: unknown };
    const target = row["target-version"];
    this.#downgrade = { enabled: row.enabled === true, targetVersion: typeof target === "string" ? target : "" };
  }

  #save(member: Member): void {
    this.members.set(member.id, member);
    this.#options.backend.put(Bucket.Members, memberKey(member.id), formatMember(member));
  }

  #add(change: ConfChange): void {
    const { context, nodeId } = change;
    if (context === null) throw new MembershipError("conf change that adds a member has no context");
    if (context.member.id !== nodeId) {
      throw new MembershipError(
        `conf change adds member ${memberIdText(nodeId)}, but its context names ${memberIdText(context.member.id)}`,
      );
    }
    const known = this.members.get(nodeId);
    if (context.isPromote && known !== undefined) {
      this.#save({ ...known, isLearner: false });
      this.#options.logger.info("promote member", { ...this.#logFields(), "promoted-member-id": memberIdText(nodeId) });
      return;
    }
    this.#save(context.member);
    this.#options.logger.info("added member", {
      ...this.#logFields(),
      "added-peer-id": memberIdText(nodeId),
      "added-peer-peer-urls": context.member.peerURLs,
      "added-peer-is-learner": context.member.isLearner,
    });
  }

  #remove(id: bigint): void {
    const { backend, logger } = this.#options;
    const member = this.members.get(id);
    this.members.delete(id);
    this.removed.add(id);
    backend.delete(Bucket.Members, memberKey(id));
    backend.put(Bucket.MembersRemoved, memberKey(id), removedMark);
    logger.info("removed member", {
      ...this.#logFields(),
      "removed-remote-peer-id": memberIdText(id),
      "removed-remote-peer-urls": member?.peerURLs ?? [],
      "removed-remote-peer-is-learner": member?.isLearner ?? false,
    });
  }

  /** Applies UpdateNode, which can change only the peer URLs. */
  #update(change: ConfChange): void {
    const member = this.members.get(change.nodeId);
    if (member === undefined || change.context === null || change.context.member.id !== change.nodeId) {
      throw new MembershipError(
        `conf change that updates member ${memberIdText(change.nodeId)} names an unknown or different member`,
      );
    }
    this.#save({ ...member, peerURLs: change.context.member.peerURLs });
    this.#options.logger.info("updated member", {
      ...this.#logFields(),
      "updated-remote-peer-id": memberIdText(change.nodeId),
      "updated-remote-peer-urls": change.context.member.peerURLs,
      "updated-remote-peer-is-learner": member.isLearner,
    });
  }
}
