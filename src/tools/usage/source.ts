/** The interface between `UsageReader` and its two sources of sizes: the key index of etcd-ts, and a scan. */
import type { KeyUsage } from "../../proto/index.js";

/** `oldRevisions` and `oldBytes` are 0 unless the result has history. */
export type Usage = Readonly<KeyUsage>;

export interface Child extends Usage {
  /** A whole key, or the whole prefix of a group of keys. */
  readonly name: Uint8Array;
  readonly isGroup: boolean;
  /** Whether `bytes` is extrapolated from some of the keys. `keys` is always exact. */
  readonly isEstimate: boolean;
}

export interface Query {
  readonly prefix: Uint8Array;
  readonly separator: Uint8Array;
  /** Whether keys that belong to no group are summed instead of being listed. */
  readonly groupsOnly: boolean;
  readonly history: boolean;
  /** Number of largest keys to find, both in all groups together and outside them. */
  readonly largest: number;
  readonly serializable: boolean;
  /** A `performance.now()` timestamp. */
  readonly deadline: number;
  readonly signal: AbortSignal | undefined;
}

/** A part of a listing. Its last child may continue in the next batch. */
export interface Batch {
  readonly children: readonly Child[];
  readonly ungrouped: Usage;
  /** Single keys, which include the largest ones of this batch. */
  readonly largest: readonly Child[];
  /** The keys under the whole prefix, and their bytes. Null where this batch cannot tell. */
  readonly totalKeys: number | null;
  readonly totalBytes: number | null;
  readonly revision: number;
  readonly isRestricted: boolean;
  /** The key at which the next batch starts, or null after the last one. */
  readonly next: Uint8Array | null;
}

export interface Source {
  readonly name: "index" | "scan";
  /** Whether the source has put as much load on the cluster as one listing may. */
  readonly isExhausted: boolean;
  /** Reads the batch that starts at a key, or the first one. Throws EtcdError. */
  read(start: Uint8Array | null): Promise<Batch>;
}

export const noUsage: Usage = { keys: 0, bytes: 0, oldRevisions: 0, oldBytes: 0 };
