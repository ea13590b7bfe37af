/** Types shared by the conversions to and from etcd's format: their result and their progress reporting. */
import type { HardState } from "../../proto/index.js";
import type { TornEnd } from "../../storage/etcd-log/index.js";
import type { MemberIdentity } from "../bootstrap/bootstrap.js";

export interface Converted extends MemberIdentity {
  readonly hardState: HardState;
  /** The database's consistent index. */
  readonly index: number;
  /** Index of the last entry in the WAL. */
  readonly lastIndex: number;
  /** The cluster version in the database, such as "3.7.0"; null if it has none yet. */
  readonly clusterVersion: string | null;
  /** An unacknowledged, torn write at the end of the WAL, which was left out. */
  readonly torn: TornEnd | null;
  /** Whether there were tenant settings. They are no longer in force, because etcd does not enforce them. */
  readonly endsTenants: boolean;
  /** Describes the v2 data that was left out, if any. */
  readonly discardedV2Data?: string | undefined;
}

/** Receives how many bytes of the database have been copied. */
export type ProgressListener = (bytes: number, total: number) => void;

export interface CopyProgress {
  readonly onProgress: ProgressListener;
  /** Called between chunks. A promise that it returns is awaited, which lets the thread handle signals. */
  readonly turn?: () => Promise<void> | undefined;
}
