/** The waiting loop of every lock and election: the server's, etcdctl's and the client library's. */
import { createdAt, rangeOp, rangesOf } from "../../proto/index.js";
import type { ResponseHeader, TxnRequestInit, TxnResponse } from "../../proto/index.js";
import { newestUpTo, type KeyRange } from "./requests.js";

interface WaitOptions {
  /** The contender's key. */
  readonly key: Uint8Array;
  /** The revision at which that key was created. */
  readonly revision: number;
  /** The ranges in which an older key blocks the contender. */
  readonly conflicts: readonly KeyRange[];
  /** Runs a read-only transaction. */
  readonly read: (request: TxnRequestInit) => Promise<TxnResponse>;
  /**
   * Waits for the deletion of a key that exists at `revision`. It may resolve early, which only costs another read. If
   * undefined, the contender does not wait.
   */
  readonly untilDeleted: ((key: Uint8Array, revision: number) => Promise<void>) | undefined;
}

interface Turn {
  /** "lost" means that the contender's key was deleted. "blocked" is possible only without `untilDeleted`. */
  readonly outcome: "acquired" | "blocked" | "lost";
  /** The header of the read that showed the outcome. */
  readonly header: ResponseHeader | undefined;
}

/**
 * Waits for a revision at which the contender's key exists and no older conflicting key does. It watches only the
 * newest of those, so a release wakes one waiter.
 */
export async function awaitTurn({ key, revision, conflicts, read, untilDeleted }: WaitOptions): Promise<Turn> {
  const request = {
    compare: [createdAt(key, revision)],
    success: conflicts.map((range) => rangeOp({ ...newestUpTo(range, revision - 1), keysOnly: true })),
  };
  for (;;) {
    const response = await read(request);
    const { header } = response;
    if (!response.succeeded) return { outcome: "lost", header };
    const older = rangesOf(response).flatMap(({ kvs }) => kvs);
    const [predecessor] = older.sort((a, b) => b.createRevision - a.createRevision);
    if (predecessor === undefined) return { outcome: "acquired", header };
    if (untilDeleted === undefined) return { outcome: "blocked", header };
    await untilDeleted(predecessor.key, header?.revision ?? 0);
  }
}
