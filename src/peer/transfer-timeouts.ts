/**
 * Decides how long the transfer of a database to or from one peer may be idle. A peer can need minutes to build or store
 * a large file. But a reset of its host closes no connection, so the long timeout holds only while it is known to run.
 */

export const transferIdleTimeoutMs = 5 * 60_000;
/** Additional time per GiB for the response to a snapshot. The peer first syncs the file, and reads all of it again. */
const checkMsPerGiB = 30_000;

interface Connection {
  /** Makes the connection fail once it has been idle for this long, counted from now. */
  setTimeout(idleMs: number): unknown;
}

export class TransferTimeouts {
  readonly #ordinaryMs: number;
  /** The connections that have the long timeout. */
  readonly #connections = new Set<Connection>();

  /** `ordinaryMs` is the value of --raft-read-timeout. */
  constructor(ordinaryMs: number) {
    this.#ordinaryMs = ordinaryMs;
  }

  /** Called when a transfer starts or advances. `bytesToCheck` is the size of a file that has been sent completely. */
  progressed(connection: Connection, bytesToCheck = 0): void {
    this.#connections.add(connection);
    connection.setTimeout(transferIdleTimeoutMs + Math.ceil((bytesToCheck / 2 ** 30) * checkMsPerGiB));
  }

  closed(connection: Connection): void {
    this.#connections.delete(connection);
  }

  /** Called when a probe fails, or the peer reconnects. Each transfer must then advance within the ordinary timeout. */
  peerMayHaveReset(): void {
    for (const connection of this.#connections) connection.setTimeout(this.#ordinaryMs);
    // Further failed probes must not restart that timeout.
    this.#connections.clear();
  }
}
