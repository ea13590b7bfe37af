/** The state that a member has in every role. The roles share it, and it outlives them. */
import type { LogFields } from "../platform/base/index.js";
import type { ConfState } from "../proto/index.js";
import { Configuration } from "./configuration.js";
import { Durability } from "./durability.js";
import type { RaftPorts, RaftSettings, RecoveredState } from "./host.js";
import type { Message } from "./message.js";
import { RaftLog } from "./raft-log.js";

/** The result of a message or a proposal. A refused proposal has appended nothing. */
export type Outcome =
  /** Processed, forwarded, or ignored as the protocol demands. */
  | "ok"
  /** The message is malformed or impossible. */
  | "invalid"
  /** A heartbeat's commit index is beyond this member's Raft log. The host must exit. */
  | "logLost"
  /** Refused: no leader is known, or this leader has been removed from the configuration. */
  | "noLeader"
  /** Refused: the leader is transferring its leadership. */
  | "transferring"
  /** Refused: an earlier configuration change is not applied yet. */
  | "changePending"
  /** Refused: the proposal would exceed `unappliedBytesMax`. */
  | "overloaded";

export const hex = (id: bigint): string => id.toString(16);

export class Member {
  readonly id: bigint;
  readonly settings: RaftSettings;
  readonly ports: RaftPorts;
  readonly log: RaftLog;
  readonly durability: Durability;
  #configuration: Configuration;

  constructor(settings: RaftSettings, ports: RaftPorts, recovered: RecoveredState) {
    this.id = settings.id;
    this.settings = settings;
    this.ports = ports;
    this.log = new RaftLog(recovered);
    this.durability = new Durability(ports, this.log, recovered.hardState);
    this.#configuration = new Configuration(recovered.confState);
  }

  get term(): number {
    return this.durability.term;
  }

  get configuration(): Configuration {
    return this.#configuration;
  }

  adopt(confState: ConfState): void {
    this.#configuration = new Configuration(confState);
    this.info("switched to configuration", {
      voters: confState.voters.map(hex),
      "voters-outgoing": confState.votersOutgoing.map(hex),
      learners: confState.learners.map(hex),
    });
  }

  send(message: Message): void {
    this.durability.send(message);
  }

  /** Returns an election timeout, in ticks. It is random so that split votes are rare (thesis §3.4). */
  randomTimeout(): number {
    return this.settings.electionTicks + this.settings.prng.below(this.settings.electionTicks);
  }

  info(message: string, fields?: LogFields): void {
    this.settings.logger.info(message, { member: hex(this.id), term: this.term, ...fields });
  }

  warn(message: string, fields?: LogFields): void {
    this.settings.logger.warn(message, { member: hex(this.id), term: this.term, ...fields });
  }
}
