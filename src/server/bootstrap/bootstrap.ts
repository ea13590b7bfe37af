/**
 * The initial state of a member: the identity and first entries of a new member, or the replayed WAL of an existing
 * one.
 */
import { EntryBatch, EntryType, fail, type EtcdUrl } from "../../platform/base/index.js";
import { parseUrls, type Config } from "../../platform/config/index.js";
import { clusterIdOf, formatMember, memberIdOf, type Member } from "../../state/membership/index.js";
import {
  decodeMetadata,
  emptyConfState,
  encodeRaftConfChange,
  encodeMetadata,
  type HardState,
  type SnapshotMark,
} from "../../proto/index.js";
import { pairIdBytes } from "../disk/data-dir.js";
import type { StartupResolver } from "./peer-url-match.js";
import type { ReplayVisitor } from "../../storage/wal/index.js";

/** The IDs of a member and its cluster. They are stored in the WAL's metadata and never change. */
export interface MemberIdentity {
  readonly memberId: bigint;
  readonly clusterId: bigint;
}

/** Thrown when a cluster cannot be created or joined with the given configuration. */
export class BootstrapError extends Error {
  override readonly name = "BootstrapError";
}

/** A member that has no data yet, and the cluster that it will belong to. */
export interface NewMember extends MemberIdentity {
  /**
   * All members of a new cluster; the log starts with one entry for each. Empty when joining an existing cluster, whose
   * log supplies the membership.
   */
  readonly founders: readonly Member[];
  /** The members of the existing cluster being joined. Used until this member learns the membership from the log. */
  readonly joined: readonly Member[];
}

type InitialCluster = { readonly members: readonly Member[]; readonly self: Member };

/** Parses --initial-cluster, which has the form `name=url,name=url`. A name may repeat. Throws `BootstrapError`. */
function parseInitialCluster(text: string, token: string): readonly Member[] {
  const urlsByName = new Map<string, string[]>();
  for (const pair of text.split(",")) {
    const at = pair.indexOf("=");
    if (at === -1) throw new BootstrapError(`"${pair.trim()}" in --initial-cluster is not of the form name=URL`);
    const name = pair.slice(0, at).trim();
    const [url] = parseFlagUrls(pair.slice(at + 1), "--initial-cluster: ");
    urlsByName.set(name, [...(urlsByName.get(name) ?? []), url!.text]);
  }
  return [...urlsByName].map(([name, urls]) => {
    const peerURLs = urls.sort();
    return { id: memberIdOf(peerURLs, token), name, peerURLs, clientURLs: [], isLearner: false };
  });
}

/** Parses and normalizes the URLs of a flag. Throws `BootstrapError`, whose message starts with `prefix`. */
export function parseFlagUrls(given: string, prefix = ""): readonly EtcdUrl[] {
  try {
    return parseUrls(given);
  } catch (error) {
    throw new BootstrapError(`${prefix}${(error as Error).message}`, { cause: error });
  }
}

/** Returns the initial members, and which of them is this member. Throws `BootstrapError`. */
export function initialMembers(
  config: Pick<Config, "name" | "initialCluster" | "initialClusterToken">,
): InitialCluster {
  const members = parseInitialCluster(config.initialCluster, config.initialClusterToken);
  const urls = members.flatMap(({ peerURLs }) => peerURLs);
  if (new Set(urls).size < urls.length)
    throw new BootstrapError(`initial cluster ${config.initialCluster} has duplicate url`);
  const self = members.find((member) => member.name === config.name);
  if (self === undefined) {
    throw new BootstrapError(`couldn't find local name "${config.name}" in the initial cluster configuration`);
  }
  return { members, self };
}

/**
 * Checks that a founding member advertises the URLs that --initial-cluster lists for it. A joining member is not
 * checked, because its URLs are already registered with the cluster. Throws `BootstrapError`.
 */
export async function checkAdvertised(
  { initialAdvertisePeerUrls }: Pick<Config, "initialAdvertisePeerUrls">,
  self: Member,
  names: StartupResolver,
): Promise<void> {
  const advertised = initialAdvertisePeerUrls.map(({ text }) => text).toSorted();
  if ((await names.find([self], advertised)) !== undefined) return;
  throw new BootstrapError(
    `--initial-cluster has ${self.name}=${self.peerURLs.join()} but --initial-advertise-peer-urls is ${advertised.join()}: make them equal`,
  );
}

/** Returns the plan for bootstrapping `self` as a founding member of a new cluster. */
export function planFoundingMember(members: readonly Member[], self: Member): NewMember {
  return { founders: members, joined: [], memberId: self.id, clusterId: clusterIdOf(members.map(({ id }) => id)) };
}

/**
 * Returns the entries that every member of a new cluster writes first: one AddNode ConfChange per member, by ascending
 * ID.
 */
export function firstEntries(members: readonly Member[]): EntryBatch {
  const sorted = [...members].sort((a, b) => (a.id < b.id ? -1 : 1));
  const changes = sorted.map((member) =>
    // etcd's bootstrap entries encode the type even though it is 0, and omit the id.
    encodeRaftConfChange({ type: 0, nodeId: member.id, context: Buffer.from(formatMember(member)) }),
  );
  return confChangeEntries({ term: 1, firstIndex: 1 }, changes);
}

/** Returns a batch with one entry for each encoded ConfChange in `data`. An empty one leaves a joint configuration. */
export function confChangeEntries(
  at: { readonly term: number; readonly firstIndex: number },
  data: readonly Uint8Array[],
): EntryBatch {
  const ends = new Uint32Array(data.length);
  data.reduce((end, each, i) => (ends[i] = end + each.length), 0);
  return new EntryBatch({
    ...at,
    types: Uint8Array.from(data, ({ length }) => (length === 0 ? EntryType.ConfChangeV2 : EntryType.ConfChange)),
    ends,
    bytes: Buffer.concat(data),
  });
}

/** The contents of the WAL's metadata: the pair ID, followed by etcd's Metadata message. */
interface LogMetadata {
  readonly identity: MemberIdentity;
  /** A random ID that ties this WAL to its database. The same ID is stored next to the database. */
  readonly pairId: Uint8Array;
}

export function encodeLogMetadata({ identity, pairId }: LogMetadata): Uint8Array {
  if (pairId.length !== pairIdBytes) fail("WAL metadata: wrong pair ID length", { length: pairId.length });
  return Buffer.concat([pairId, encodeMetadata({ NodeID: identity.memberId, ClusterID: identity.clusterId })]);
}

/** Decodes the output of `encodeLogMetadata`. No validation is needed, because the WAL has passed its checksums. */
export function decodeLogMetadata(bytes: Uint8Array): LogMetadata {
  const { NodeID, ClusterID } = decodeMetadata(bytes, pairIdBytes);
  return {
    identity: { memberId: NodeID ?? 0n, clusterId: ClusterID ?? 0n },
    pairId: Uint8Array.from(bytes.subarray(0, pairIdBytes)),
  };
}

/** Collects the result of a WAL replay: the entries after the newest snapshot mark, and the last hard state. */
export class ReplayedLog implements ReplayVisitor {
  hardState: HardState | null = null;
  /** The newest snapshot mark. */
  mark: SnapshotMark = { index: 0, term: 0, confState: emptyConfState };
  batches: EntryBatch[] = [];

  /** Returns the Raft log with which a new member starts. It is empty unless the member founds a cluster. */
  static initial(founders: readonly Member[]): ReplayedLog {
    const log = new ReplayedLog();
    if (founders.length > 0) log.entriesRecord(firstEntries(founders));
    log.hardStateRecord({ term: founders.length > 0 ? 1 : 0, vote: 0n, commit: founders.length });
    return log;
  }

  /** As in Raft's log, a rewritten entry replaces the old one and all that follow it (§5.3). */
  entriesRecord(batch: EntryBatch): void {
    if (batch.firstIndex <= this.lastIndex) this.truncateAfter(batch.firstIndex - 1);
    if (batch.lastIndex > this.mark.index)
      this.batches.push(batch.slice(Math.max(batch.firstIndex, this.mark.index + 1), batch.lastIndex));
  }

  hardStateRecord(state: HardState): void {
    this.hardState = state;
  }

  snapshotMark(mark: SnapshotMark): void {
    if (mark.index < this.mark.index) return;
    this.mark = mark;
    this.batches = this.between(mark.index + 1, Infinity);
  }

  /** Discards all entries after `index`. */
  truncateAfter(index: number): void {
    this.batches = this.between(0, index);
  }

  /** Returns the entries from index `lo` up to and including `hi`. */
  between(lo: number, hi: number): EntryBatch[] {
    return this.batches.flatMap((batch) => {
      const [first, last] = [Math.max(batch.firstIndex, lo), Math.min(batch.lastIndex, hi)];
      return first <= last ? batch.slice(first, last) : [];
    });
  }

  get lastIndex(): number {
    return this.batches[this.batches.length - 1]?.lastIndex ?? this.mark.index;
  }

  /** Returns the term of an entry after the mark, and 0 for any other index. */
  termOf(index: number): number {
    return this.batches.find((batch) => index >= batch.firstIndex && index <= batch.lastIndex)?.term ?? 0;
  }
}
