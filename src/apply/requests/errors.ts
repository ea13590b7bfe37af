/** Errors for reads of unavailable revisions and for responses that are too large to send. */
import { memoryBudget } from "../../platform/base/index.js";
import { ErrCompacted, ErrFutureRevision, GrpcCode, type EtcdErrorClass } from "../../proto/errors/index.js";
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import { RevisionStatus, type MvccStore } from "../../storage/mvcc/index.js";

/** Returns the error for a Range's revision status, or null if the revision can be read. */
export function revisionError(status: RevisionStatus): EtcdErrorClass | null {
  if (status === RevisionStatus.Ok) return null;
  return status === RevisionStatus.Future ? ErrFutureRevision : ErrCompacted;
}

/**
 * Checks the revision of a Range within a transaction. Unlike in a standalone Range, a negative revision is compared as
 * is, so it can be below the compact revision.
 */
export function checkTxnRangeRevision(revision: number, store: MvccStore): EtcdErrorClass | null {
  if (revision === 0) return null;
  if (revision > store.currentRevision) return ErrFutureRevision;
  return revision < store.compactRevision ? ErrCompacted : null;
}

/**
 * Maximum size of a response. Without a memory limit, this is gRPC's limit as etcd configures it, which keeps the length
 * of a record in a reply batch within 32 bits.
 */
export const { responseBytesMax } = memoryBudget();

/** Returns gRPC's error for an oversized message of `size` bytes. */
export function tooLargeError(size: number): { readonly code: GrpcCode; readonly message: string } {
  const message = `grpc: trying to send message larger than max (${size} vs. ${responseBytesMax})`;
  return { code: GrpcCode.ResourceExhausted, message };
}

/** Discards the current response, which has grown too large, and responds with gRPC's error instead. */
export function rejectTooLarge(replies: ReplyBatchWriter, callId: number): void {
  replies.abandon();
  const { code, message } = tooLargeError(responseBytesMax + 1);
  replies.status(callId, code, message);
}
