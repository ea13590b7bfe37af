/** The hashes of the local key-value store that corruption checks compare between members. */
import { EtcdError } from "../../proto/errors/index.js";
import type { PeerHash } from "../../peer/index.js";
import type { KeyValueHash } from "../../storage/mvcc/index.js";

/** What this member's store hashes to. */
export interface MemberHashes {
  /** Up to the present revision. */
  hashNow(): Promise<PeerHash>;
  /** Up to another one (0: the present one), unless that cannot be read. */
  hashAt(revision: number): Promise<PeerHash | EtcdError>;
  /** Those that compactions have left, in order of revision. */
  keptHashes(): Promise<readonly KeyValueHash[]>;
}
