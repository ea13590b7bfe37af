/** Detects that a cluster no longer has the history that this client has seen, as after a restore from a backup. */
import type { ResponseHeader } from "../../proto/index.js";
import { ClusterRestoredError } from "./errors.js";

/** The history of one cluster, as far as this client has seen it. */
class History {
  clusterId: bigint | undefined;
  revision = 0;
  readonly aborter = new AbortController();
}

export class HistoryMonitor {
  /** Replaced when a restore is detected. Its signal is then aborted with ClusterRestoredError. */
  current = new History();
  readonly #report: (error: ClusterRestoredError) => void;

  constructor(report: (error: ClusterRestoredError) => void) {
    this.#report = report;
  }

  /**
   * Checks the header of a response to a request that was sent during `history`. `revisionMin` is the revision that had
   * been seen by then if the request was linearizable, and otherwise 0, because a member may lag.
   */
  observe(header: ResponseHeader | undefined, history: History, revisionMin: number): void {
    if (header === undefined || header.clusterId === 0n || history !== this.current) return;
    const { clusterId, revision } = header;
    history.clusterId ??= clusterId;
    if (clusterId !== history.clusterId)
      this.#restart(header, `its ID changed from ${history.clusterId.toString(16)} to ${clusterId.toString(16)}`);
    else if (revision < revisionMin) this.#restart(header, `its revision decreased from ${revisionMin} to ${revision}`);
    else history.revision = Math.max(history.revision, revision);
  }

  #restart(header: ResponseHeader, evidence: string): void {
    const ended = this.current;
    const error = new ClusterRestoredError("DataLoss", `the etcd cluster was restored or replaced: ${evidence}`);
    this.current = new History();
    this.observe(header, this.current, 0);
    ended.aborter.abort(error);
    this.#report(error);
  }
}
