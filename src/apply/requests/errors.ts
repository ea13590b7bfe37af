/** Errors for reads of unavailable revisions and for responses that are too large to send. */
import { memoryBudget } from "../../platform/base/index.js";
import { ErrCompacted, ErrFutureRevision, GrpcCode, type EtcdErrorClass } from "../../proto/errors/index.js";
import { RevisionStatus } from "../../storage/mvcc/index.js";

/** Returns the error for a revision's status, or null if the revision can be read. */
export function revisionError(status: RevisionStatus): EtcdErrorClass | null {
  if (status === RevisionStatus.Ok) return null;
  return status === RevisionStatus.Future ? ErrFutureRevision : ErrCompacted;
}

/** A gRPC status with which a call fails. */
export interface Failure {
  readonly code: GrpcCode;
  readonly message: string;
}

/**
 * Maximum size of a response. Without a memory limit, this is gRPC's limit as etcd configures it, which keeps the length
 * of a record in a reply batch within 32 bits.
 */
export const { responseBytesMax } = memoryBudget();

/** Returns gRPC's error for an oversized message of at least `size` bytes. */
export function tooLargeError(size: number, sizeMax = responseBytesMax): Failure {
  const message = `grpc: trying to send message larger than max (${size} vs. ${sizeMax})`;
  return { code: GrpcCode.ResourceExhausted, message };
}

/** The revisions of the store before and after a write. They are equal if it has changed nothing. */
export interface WriteRevisions {
  readonly before: number;
  readonly after: number;
}

/** Returns the error for a write whose response cannot be sent. A plain error would imply that nothing has changed. */
export function afterWrite(failure: Failure, { before, after }: WriteRevisions): Failure {
  if (after === before) return failure;
  const message = `etcdserver: the write was applied at revision ${after}, but its response was not sent: ${failure.message}`;
  return { code: failure.code, message };
}
