/** Classifies failed calls: whether the server may have executed the request, and whether a retry can help. */
import {
  ErrAuthOldRevision,
  ErrInvalidAuthToken,
  ErrNoLeader,
  ErrNotSupportedForLearner,
  ErrProposalDropped,
  ErrRequestTooLarge,
  ErrTooManyRequests,
  ErrUnhealthy,
  errorOf,
  EtcdError,
  GrpcCode,
} from "../../proto/errors/index.js";

/** The call's deadline expired, while waiting either for a connection or for the response. */
export class DeadlineError extends EtcdError {
  /** The reason why no connection was available, or "" if there was one. */
  readonly dialError: string;

  constructor(dialError = "") {
    const reason = `latest balancer error: connection error: desc = "transport: Error while dialing: ${dialError}"`;
    super(GrpcCode.DeadlineExceeded, dialError === "" ? "context deadline exceeded" : reason);
    this.dialError = dialError;
  }
}

export const canceled = (): EtcdError => errorOf(GrpcCode.Canceled, "context canceled");
export const clientClosed = (): EtcdError => errorOf(GrpcCode.Canceled, "the client is closed");

const unsent = new WeakSet<EtcdError>();

/** Records that the request that failed with `error` never reached the server's application. */
export function markUnsent(error: EtcdError): EtcdError {
  unsent.add(error);
  return error;
}

/** A proxy, or a server that is not etcd, sent a response that a retry would not change. */
class HttpRejection extends EtcdError {}

/** From doc/http-grpc-status-mapping.md of gRPC. All other statuses mean Unknown. */
const codesByHttpStatus: Readonly<Record<number, GrpcCode>> = {
  400: GrpcCode.Internal,
  401: GrpcCode.Unauthenticated,
  403: GrpcCode.PermissionDenied,
  404: GrpcCode.Unimplemented,
  429: GrpcCode.Unavailable,
  502: GrpcCode.Unavailable,
  503: GrpcCode.Unavailable,
  504: GrpcCode.Unavailable,
};
/** Statuses that reject the request itself. Others, such as 408 and 502, may follow its execution. */
const rejectingStatuses = [301, 302, 307, 308, 400, 401, 403, 404, 405, 407, 411, 413, 414, 415, 426, 431];

/** Returns the error for an HTTP response that is not a gRPC response. */
export function httpError(status: number, contentType: string | undefined): EtcdError {
  const code = codesByHttpStatus[status] ?? GrpcCode.Unknown;
  if (status === 200) return new HttpRejection(code, `received unexpected content-type ${JSON.stringify(contentType)}`);
  const message = `unexpected HTTP status code received from server: ${status}`;
  if (rejectingStatuses.includes(status)) return markUnsent(new HttpRejection(code, message));
  return status === 429 ? markUnsent(errorOf(code, message)) : errorOf(code, message);
}

/** Returns whether a request exceeded a size limit of etcd, of gRPC or of a proxy. */
export function isTooLarge(error: EtcdError): boolean {
  const { code, message } = error;
  if (code === GrpcCode.ResourceExhausted)
    return /^(grpc: received|trying to send) message larger than max/.test(message);
  return error instanceof HttpRejection ? message.endsWith(": 413") : message === ErrRequestTooLarge.message;
}

/** Returns whether the server rejected a token that has expired or predates a change of permissions. */
export function isStaleToken(error: unknown): boolean {
  return error instanceof ErrInvalidAuthToken || error instanceof ErrAuthOldRevision;
}

export function isUnavailable(error: unknown): boolean {
  return error instanceof EtcdError && error.code === GrpcCode.Unavailable;
}

/** Returns whether the member rejected the request without executing it, and another member may accept it. */
export function isMisdirected(error: EtcdError): boolean {
  return [ErrNoLeader, ErrNotSupportedForLearner, ErrProposalDropped].some((known) => error instanceof known);
}

/** Returns whether a stream that failed with `error` may work if it is opened again, possibly on another member. */
export function isTransient(error: EtcdError): boolean {
  if (error instanceof HttpRejection) return false;
  return inconclusiveCodes.includes(error.code) || isMisdirected(error);
}

export function isOverloaded(error: EtcdError): boolean {
  return error instanceof ErrTooManyRequests;
}

export function wasUnsent(error: EtcdError): boolean {
  return unsent.has(error);
}

/** Codes that do not say what became of the request. The others report the server's decision about it. */
const inconclusiveCodes: readonly GrpcCode[] = [
  GrpcCode.Canceled,
  GrpcCode.Unknown,
  GrpcCode.DeadlineExceeded,
  GrpcCode.Internal,
  GrpcCode.Unavailable,
];

/** Returns whether a write that failed with `error` may have been applied, or may still be. */
export function isOutcomeUnknown(error: EtcdError): boolean {
  if (unsent.has(error) || isMisdirected(error)) return false;
  if ([ErrTooManyRequests, ErrUnhealthy].some((known) => error instanceof known)) return false;
  return inconclusiveCodes.includes(error.code);
}
