/** The messages between the disk check and its probe process. Each is one line of JSON. */
import type { Latency } from "./latency.js";
import type { Volume } from "./volume.js";

/** The two directories of a member. They may be on different disks. */
export type Role = "wal" | "data";

/** The only message to the probe. The end of its input stops it. */
export interface ProbeTask {
  /** The absolute paths of the member's directories, which need not exist. */
  readonly directories: Readonly<Record<Role, string>>;
  /** The directories, at or below those, that directly hold the database and the WAL. */
  readonly fileDirectories: Readonly<Record<Role, string>>;
  /** Total time to measure. Each of the two phases gets half. */
  readonly durationMs: number;
  /** The scratch directories to create for the probe's files. Absent if the probe is only to inspect the volumes. */
  readonly scratch?: Readonly<Record<Role, string>>;
}

/** The WAL's latency during one phase. */
export interface PhaseLatency {
  readonly fdatasync: Latency;
  /**
   * A write together with its fdatasync, which is what a request waits for. With O_DIRECT, the write reaches the device,
   * so fdatasync alone understates the latency.
   */
  readonly writeAndFdatasync: Latency;
}

export interface Measurements {
  readonly alone: PhaseLatency;
  readonly duringCommits: PhaseLatency;
  readonly databaseCommit: Latency;
  /** Whether the WAL could use O_DIRECT. */
  readonly isDirect: boolean;
}

/** The disk operation that the probe now waits for in one directory, or null if there is none. */
export interface Activity {
  readonly kind: "activity";
  readonly role: Role;
  readonly operation: string | null;
}

/** The probe's last message. */
export type ProbeResult =
  | { readonly kind: "volumes"; readonly volumes: Readonly<Record<Role, Volume>> }
  | { readonly kind: "measurements"; readonly measurements: Measurements }
  | { readonly kind: "error"; readonly message: string };

/** The probe's connection to the disk check. */
export interface Supervisor {
  /** Reports progress. The disk counts as hung if an operation is the last one reported for too long. */
  activity(role: Role, operation: string | null): void;
  /** Reports an error and exits at once. */
  fail(error: Error): never;
}
