/**
 * What a member starts from: the identity and first entries of a new one, or the log of an old one.
 */
import { EntryBatch, EntryType, fail } from "../../platform/base/index.js";
import { parseUrls, type Config } from "../../platform/config/index.js";
import { clusterIdOf, formatMember, memberIdOf, type Member } from "../../state/membership/index.js";
import {
  type ConfState,
  decodeMetadata,
  emptyConfState,
  encodeRaftConfChange,
  encodeMetadata,
  type HardState,
} from "../../proto/index.js";
import { pairIdBytes } from "../disk/data-dir.js";
import type { StartupResolver } from "./peer-url-match.js";
import type { ReplayVisitor } from "../../storage/wal/index.js";

/** Who this member is; kept in the WAL's metadata and never changed. */
export interface MemberIdentity {
  readonly memberId: bigint;
  readonly clusterId: bigint;
}

/** The cluster cannot be made from what the options say. */
export class BootstrapError extends Error {
  override readonly name = "BootstrapError";
}

/** A member that has no data yet, and the cluster that it is to belong to. */
export interface NewMember extends MemberIdentity {
  /** All of a new cluster, whose entries begin the log; empty when the cluster's own log will tell. */
  readonly founders: readonly Member[];
  /** Of a cluster that is there already, until its log has told of them. */
  readonly joined: readonly Member[];
}

/** Reads --initial-cluster: `name=url,name=url`, a name may repeat. Throws BootstrapError. */
function parseInitialCluster(text: string, token: string): readonly Member[] {
  const urlsByName = new Map<string, string[]>();
  for (const pair of text.split(",")) {
    const at = pair.indexOf("=");
    if (at === -1) throw new BootstrapError(`"${pair.trim()}" in --initial-cluster is not of the form name=URL`);
    const name = pair.slice(0, at).trim();
    urlsByName.set(name, [...(urlsByName.get(name) ?? []), normalizePeerUrl(pair.slice(at + 1))]);
  }
  return [...urlsByName].map(([name, urls]) => {
    const peerURLs = urls.sort();
    return { id: memberIdOf(peerURLs, token), name, peerURLs, clientURLs: [], isLearner: false };
  });
}

/** As members know it: --initial-advertise-peer-urls is read alike. */
function normalizePeerUrl(given: string): string {
  try {
    return parseUrls(given)[0]!.text;
  } catch (error) {
    throw new BootstrapError(`--initial-cluster: ${(error as Error).message}`, { cause: error });
  }
}

/** A new cluster as the options, DNS or a discovery service name it. */
export interface ClusterSpec {
  /** In the form of --initial-cluster. */
  readonly members: string;
  /** Members' IDs are made with it. */
  readonly token: string;
}

/** The members that are named, and which of them this one is. Throws BootstrapError. */
export function initialMembers(
  config: Pick<Config, "name" | "initialCluster" | "initialClusterToken">,
  spec: ClusterSpec = { members: config.initialCluster, token: config.initialClusterToken },
): { readonly members: readonly Member[]; readonly self: Member } {
  const members = parseInitialCluster(spec.members, spec.token);
  const urls = members.flatMap(({ peerURLs }) => peerURLs);
  if (new Set(urls).size < urls.length) throw new BootstrapError(`initial cluster ${spec.members} has duplicate url`);
  const self = members.find((member) => member.name === config.name);
  if (self === undefined) {
    throw new BootstrapError(`couldn't find local name "${config.name}" in the initial cluster configuration`);
  }
  return { members, self };
}

/**
 * A founding member must advertise the URLs by which its peers know it. A joining member has registered its URLs
 * before, and need not repeat them. Throws BootstrapError.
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

/** This member of a new cluster. */
export function planFoundingMember(members: readonly Member[], self: Member): NewMember {
  return {
    founders: members,
    joined: [],
    memberId: self.id,
    clusterId: clusterIdOf(members.map((member) => member.id)),
  };
}

/** The entries that every member of a new cluster writes first: one ConfChange AddNode a member, by ascending ID. */
export function firstEntries(members: readonly Member[]): EntryBatch {
  const sorted = [...members].sort((a, b) => (a.id < b.id ? -1 : 1));
  const changes = sorted.map((member) =>
    // etcd's bootstrap entries have a type even though it is 0, and no id.
    encodeRaftConfChange({ type: 0, nodeId: member.id, context: Buffer.from(formatMember(member)) }),
  );
  return confChangeEntries({ term: 1, firstIndex: 1 }, changes);
}

/** Entries that each hold one of `data`, which are encoded ConfChanges. */
export function confChangeEntries(
  at: { readonly term: number; readonly firstIndex: number },
  data: readonly Uint8Array[],
): EntryBatch {
  const ends = new Uint32Array(data.length);
  data.reduce((end, each, i) => (ends[i] = end + each.length), 0);
  return new EntryBatch({
    ...at,
    types: new Uint8Array(data.length).fill(EntryType.ConfChange),
    ends,
    bytes: Buffer.concat(data),
  });
}

/** What the WAL's metadata holds: the pair ID, then etcd's Metadata. */
interface LogMetadata {
  readonly identity: MemberIdentity;
  /** Names this log in the folder of the database that belongs to it. */
  readonly pairId: Uint8Array;
}

export function encodeLogMetadata({ identity, pairId }: LogMetadata): Uint8Array {
  if (pairId.length !== pairIdBytes) fail("WAL metadata: wrong pair ID length", { length: pairId.length });
  return Buffer.concat([pairId, encodeMetadata({ NodeID: identity.memberId, ClusterID: identity.clusterId })]);
}

/** The log has passed its checksums, so this is what `encodeLogMetadata` made. */
export function decodeLogMetadata(bytes: Uint8Array): LogMetadata {
  const { NodeID, ClusterID } = decodeMetadata(bytes, pairIdBytes);
  return {
    identity: { memberId: NodeID ?? 0n, clusterId: ClusterID ?? 0n },
    pairId: Uint8Array.from(bytes.subarray(0, pairIdBytes)),
  };
}

/** Gathers what a WAL replay tells: the log behind the newest snapshot mark and the last hard state. */
export class ReplayedLog implements ReplayVisitor {
  hardState: HardState | null = null;
  /** The newest snapshot mark. */
  mark: { index: number; term: number; confState: ConfState } = { index: 0, term: 0, confState: emptyConfState };
  batches: EntryBatch[] = [];

  entriesRecord(batch: EntryBatch): void {
    this.#truncateFrom(batch.firstIndex);
    const kept =
      batch.lastIndex <= this.mark.index
        ? null
        : batch.slice(Math.max(batch.firstIndex, this.mark.index + 1), batch.lastIndex);
    if (kept !== null) this.batches.push(kept);
  }

  hardStateRecord(state: HardState): void {
    this.hardState = state;
  }

  snapshotMark(mark: { index: number; term: number; confState: ConfState }): void {
    if (mark.index < this.mark.index) return;
    this.mark = mark;
    while (this.batches.length > 0 && this.batches[0]!.lastIndex <= mark.index) this.batches.shift();
    const first = this.batches[0];
    if (first !== undefined && first.firstIndex <= mark.index)
      this.batches[0] = first.slice(mark.index + 1, first.lastIndex);
  }

  /** Takes back all entries behind `index`. */
  truncateAfter(index: number): void {
    this.#truncateFrom(index + 1);
  }

  get lastIndex(): number {
    return this.batches[this.batches.length - 1]?.lastIndex ?? this.mark.index;
  }

  /** The term of an entry behind the mark; 0 for others. */
  termOf(index: number): number {
    return this.batches.find((batch) => index >= batch.firstIndex && index <= batch.lastIndex)?.term ?? 0;
  }

  /** Entries written again replace those from there on, as Raft's log does (§5.3). */
  #truncateFrom(index: number): void {
    while (this.batches.length > 0 && this.batches[this.batches.length - 1]!.firstIndex >= index) this.batches.pop();
    const last = this.batches[this.batches.length - 1];
    if (last !== undefined && last.lastIndex >= index)
      this.batches[this.batches.length - 1] = last.slice(last.firstIndex, index - 1);
  }
}
