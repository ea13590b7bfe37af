/**
 * Counts the faults that actually took effect in a run, by kind. A scheduled fault may have no effect, such as a cut
 * link that nothing is sent over or a crash point that is never reached, and then it tests nothing.
 */
import { installPoints, maintenancePoints, writePoints, type FaultPoint } from "./simulated-wal.js";

type Crash = `crash ${FaultPoint}`;
const crashAt = (point: FaultPoint): Crash => `crash ${point}`;

/** Fault effects that must each occur at least once in a thousand seeds. */
export const faultEffects = [
  "message lost",
  "message repeated",
  "message late",
  "message overtaken",
  "message cut off",
  "message cut off in one direction",
  "message cut off from a member that a third one reaches",
  "message dropped for lack of room",
  "no room for an append",
  "peer reported as unreachable",
  "message relayed",
  "proposal resent",
  "permission denied",
  "NOSPACE raised",
  "member quarantined",
  "database repaired",
  "member rejoined",
  "volume emptied",
  "transfer timed out",
  "crash",
  ...[...writePoints, ...installPoints, ...maintenancePoints].map(crashAt),
  "unsynced write lost",
  "unsynced write torn",
  "torn write cut",
  "write misdirected",
  "sync failed",
  "sync slow",
  "read failed",
  "read misplaced",
  "disk hung",
  "apply slow",
  "log bit flipped",
  "corrupt log rejected",
  "database bit flipped",
  "corrupt database rejected",
  "checkpoint lost",
  "checkpoint torn",
  "false exit report",
  "main paused",
  "apply paused",
  "clock jumped",
  "wall clock set back",
  "clock rate changed",
  "addMember",
  "removeMember",
  "updateMember",
  "promoteMember",
  "replaceMember",
  "fault in a joint configuration",
  "moveLeader",
  "abandon",
  "readiness",
  "drain",
  "undrain",
  "defragment",
  "rejoin",
  "setting for tenants made",
  "setting for tenants removed",
  "write refused by a quota",
] as const;
type FaultEffect = (typeof faultEffects)[number];

export class FaultCounts {
  readonly #counts = new Map<FaultEffect, number>();

  note(what: FaultEffect): void {
    this.#counts.set(what, (this.#counts.get(what) ?? 0) + 1);
  }

  noteCrash(point: FaultPoint): void {
    this.note(crashAt(point));
  }

  get counts(): Readonly<Record<string, number>> {
    return Object.fromEntries(this.#counts);
  }
}
