/** The errors that the library throws, apart from TypeError and RangeError for invalid arguments. */

/** The base class of the library's errors. The server's other rejections have this class and the server's message. */
export class EtcdError extends Error {
  override readonly name: string = "EtcdError";
  /** The name of a gRPC status code, such as "InvalidArgument". */
  readonly code: string;

  constructor(code: string, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** The cluster did not serve the request in time. Nothing was changed, so the operation can be retried. */
export class UnavailableError extends EtcdError {
  override readonly name = "UnavailableError";
}

/** A write was sent, but no result arrived. It may have been applied, or may still be. The client never repeats it. */
export class OutcomeUnknownError extends EtcdError {
  override readonly name = "OutcomeUnknownError";
}

/** The credentials are wrong or missing, or the user lacks a permission. */
export class AuthError extends EtcdError {
  override readonly name = "AuthError";
}

/** The requested revision has been compacted. */
export class CompactedError extends EtcdError {
  override readonly name = "CompactedError";
  /** The oldest revision that is still available. The server reports it only for a watch. */
  readonly compactRevision: number | undefined;

  constructor(compactRevision?: number) {
    super("OutOfRange", "etcdserver: mvcc: required revision has been compacted");
    this.compactRevision = compactRevision;
  }
}

/**
 * The cluster was restored from a backup or replaced: its ID changed, or its revision decreased. Revisions and fences
 * from before are invalid. Watchers fail with this error, sessions are lost, and live views reload.
 */
export class ClusterRestoredError extends EtcdError {
  override readonly name = "ClusterRestoredError";
}

/** A lease has or may have ended, and with it a session, lock, leadership or claim. */
export class SessionLostError extends EtcdError {
  override readonly name = "SessionLostError";

  constructor(message: string, options?: ErrorOptions) {
    super("NotFound", message, options);
  }
}

/** The client, session, lock or view has been closed. */
export class ClosedError extends EtcdError {
  override readonly name = "ClosedError";

  constructor(what: string) {
    super("Canceled", `the ${what} is closed`);
  }
}

/** The codec rejected a stored value. `cause` is the codec's error. */
export class DecodeError extends EtcdError {
  override readonly name = "DecodeError";
  readonly key: string;
  /** The revision at which the value was written. */
  readonly revision: number;

  constructor(key: string, revision: number, cause: unknown) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    super("DataLoss", `cannot decode the value of key ${JSON.stringify(key)}: ${reason}`, { cause });
    this.key = key;
    this.revision = revision;
  }
}
