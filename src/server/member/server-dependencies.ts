/** What the process provides to `startServer`. */
import type { ApplyMethods } from "../../apply/index.js";
import type { Logger, Environment } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type { PeerNetwork } from "../../peer/index.js";

export interface ServerDependencies {
  readonly config: Config;
  readonly methods: ApplyMethods;
  readonly logger: Logger;
  /**
   * Called once this process has locked the data directory. Work that needs it may then start concurrently with the
   * member.
   */
  readonly dataDirHeld: () => void;
  /** Logs an unrecoverable error and exits the process. */
  readonly fatal: FatalHandler;
  /** Environment variables. The AWS ones configure access to the backup destination. */
  readonly environment?: Environment;
  /** The peer transport. The member closes it when it stops. */
  readonly network: PeerNetwork;
  /** Shared memory for an `AlarmBoard`, if one is in use. */
  readonly alarmBoard?: SharedArrayBuffer;
  /** Enables expensive invariant checks (ETCD_VERIFY=all). */
  readonly verifies?: boolean;
  /** See `MemberDependencies.leaseCheckpointMs`. */
  readonly leaseCheckpointMs?: number;
  /** Called when calls can be accepted again after `blocked` was true. */
  readonly unblocked: () => void;
  /** Called when the leader, members, alarms, cluster version or the ability to serve clients have changed. */
  readonly stateChanged: () => void;
  /** Called when the member has been removed from its cluster and should stop. */
  readonly removed: () => void;
}

/** Handles an unrecoverable error. The process exits with code 1. */
export type FatalHandler = (message: string, fields: Readonly<Record<string, unknown>>) => void;
