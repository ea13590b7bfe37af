/** The hashes of the local key-value store that corruption checks compare between members. */
import type { EtcdError } from "../../proto/errors/index.js";
import type { PeerHash } from "../../peer/index.js";
import type { KeyValueHash } from "../../storage/mvcc/index.js";

/** Provides the hashes of this member's store. */
export interface MemberHashes {
  /** Returns the hash up to the current revision. */
  hashNow(): Promise<PeerHash>;
  /** Returns the hash up to `revision` (0 means the current one), or an error if that revision cannot be read. */
  hashAt(revision: number): Promise<PeerHash | EtcdError>;
  /** Returns the hashes recorded by compactions, in revision order. */
  keptHashes(): Promise<readonly KeyValueHash[]>;
}
