/** What a client gets in place of an answer: revisions that cannot be read, responses that may not be sent. */
import { ErrCompacted, ErrFutureRevision, GrpcCode, type EtcdErrorClass } from "../../proto/errors/index.js";
import type { ReplyBatchWriter } from "../../platform/native/index.js";
import { RevisionStatus, type MvccStore } from "../../storage/mvcc/index.js";

/** Of a Range; null: the revision can be read. */
export function revisionError(status: RevisionStatus): EtcdErrorClass | null {
  if (status === RevisionStatus.Ok) return null;
  return status === RevisionStatus.Future ? ErrFutureRevision : ErrCompacted;
}

/** The bound check of a Range within a transaction: unlike a Range of its own, a negative revision is below all. */
export function checkTxnRangeRevision(revision: number, store: MvccStore): EtcdErrorClass | null {
  if (revision === 0) return null;
  if (revision > store.currentRevision) return ErrFutureRevision;
  return revision < store.compactRevision ? ErrCompacted : null;
}

/** How long one response may be: gRPC's limit as etcd sets it, so that a record's length fits its 32 bits. */
export const responseBytesMax = 2 ** 31 - 1;

/** What gRPC says of a message of `size` bytes. */
export function tooLargeError(size: number): { readonly code: GrpcCode; readonly message: string } {
  const message = `grpc: trying to send message larger than max (${size} vs. ${responseBytesMax})`;
  return { code: GrpcCode.ResourceExhausted, message };
}

/** Takes back the response begun last, which has become too long, and answers with gRPC's error. */
export function rejectTooLarge(replies: ReplyBatchWriter, callId: number): void {
  replies.abandon();
  const { code, message } = tooLargeError(responseBytesMax + 1);
  replies.status(callId, code, message);
}
