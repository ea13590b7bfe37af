/**
 * Everything through which a member without usable data reaches the outside, before it is assembled. system-ports.ts
 * implements these ports with the operating system, and the simulation implements them with models.
 */
import type { GrpcClient } from "../../client/index.js";
import type { PeerNetwork } from "../../peer/index.js";
import type { Logger } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type { resolveHost } from "../../platform/native/index.js";
import type { SnapshotMark } from "../../proto/index.js";
import type { Member } from "../../state/membership/index.js";

export interface JoinPorts {
  readonly config: Config;
  readonly logger: Logger;
  readonly network: PeerNetwork;
  readonly nowMs: () => number;
  readonly sleep: (delayMs: number) => Promise<void>;
  readonly resolveHost: typeof resolveHost;
  readonly connect: (endpoint: PeerEndpoint) => ApiClient;
}

/** A peer, and one of its client URLs. */
export interface PeerEndpoint {
  readonly member: Member;
  readonly url: string;
}

/** A connection to a peer's client API. */
export type ApiClient = Pick<GrpcClient, "invoke" | "close">;

/** The snapshot files from which a member repairs its database. */
export interface SnapshotDownloads {
  has(index: number): boolean;
  /** Downloads a peer's snapshot, and stores it durably unless it is corrupt or `check` throws. */
  fetch(source: PeerEndpoint, check: (mark: SnapshotMark) => void): Promise<SnapshotMark>;
}
