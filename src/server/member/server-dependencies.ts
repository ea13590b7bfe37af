/** What the process provides to an `EtcdServer`. */
import type { Logger, Environment } from "../../platform/base/index.js";
import type { Config } from "../../platform/config/index.js";
import type { PeerNetwork } from "../../peer/index.js";

/** What the server needs of its surroundings. */
export interface ServerDependencies {
  readonly config: Config;
  /** Paths of the edge's methods, by method index. */
  readonly methods: readonly string[];
  readonly logger: Logger;
  /** The data folder is this process's own from now on; what needs it may start beside the member. */
  readonly dataDirHeld: () => void;
  /** The member cannot go on: log and end the process. */
  readonly fatal: FatalHandler;
  /** Variables, of which AWS's say how a backup's store is reached. */
  readonly environment?: Environment;
  /** The way to other members. The member closes it. */
  readonly network: PeerNetwork;
  /** Memory of an `AlarmBoard`, if somebody reads one. */
  readonly alarmBoard?: SharedArrayBuffer;
  /** ETCD_VERIFY=all: costly checks of what must always hold are made. */
  readonly verifies?: boolean;
  /** As in `MemberSurroundings`. */
  readonly leaseCheckpointMs?: number;
  /** More calls may be taken again, after `blocked` was true. */
  readonly unblocked: () => void;
  /** Leader, members, alarms or cluster version have changed. */
  readonly stateChanged: () => void;
  /** The member was removed from its cluster, and should stop. */
  readonly removed: () => void;
}

/** The member cannot go on; the process ends with 1. */
export type FatalHandler = (message: string, fields: Readonly<Record<string, unknown>>) => void;
