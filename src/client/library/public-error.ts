/** Converts the failure of a call into the error that the application sees. */
import * as status from "../../proto/errors/index.js";
import { DeadlineError, isMisdirected, isOutcomeUnknown } from "../core/index.js";
import { AuthError, ClosedError, CompactedError, EtcdError, OutcomeUnknownError } from "./errors.js";
import { SessionLostError, UnavailableError } from "./errors.js";

interface Circumstances {
  readonly isWrite: boolean;
  readonly isClosed: boolean;
  readonly signal: AbortSignal | undefined;
}

const { GrpcCode } = status;
const authCodes: readonly number[] = [GrpcCode.PermissionDenied, GrpcCode.Unauthenticated];
const authErrors = [status.ErrAuthFailed, status.ErrUserEmpty, status.ErrAuthOldRevision];
const unavailableCodes: readonly number[] = [GrpcCode.Unavailable, GrpcCode.DeadlineExceeded, GrpcCode.Canceled];

export function publicError(error: unknown, { isWrite, isClosed, signal }: Circumstances): unknown {
  if (!(error instanceof status.EtcdError)) return error;
  const code = status.grpcCodeNames[error.code] ?? "Unknown";
  const reason = error instanceof DeadlineError ? timeoutText(error) : error.message;
  const interruption: unknown =
    signal?.aborted === true ? signal.reason : isClosed ? new ClosedError("client") : undefined;
  if (isWrite && isOutcomeUnknown(error)) {
    const message = `the write may or may not have been applied: ${reason}`;
    return new OutcomeUnknownError(code, message, interruption === undefined ? {} : { cause: interruption });
  }
  if (interruption !== undefined) return interruption;
  const is = (...classes: readonly status.EtcdErrorClass[]): boolean => classes.some((each) => error instanceof each);
  if (is(status.ErrCompacted)) return new CompactedError();
  if (is(status.ErrLeaseNotFound)) return new SessionLostError(error.message);
  if (authCodes.includes(error.code) || is(...authErrors)) return new AuthError(code, error.message);
  if (unavailableCodes.includes(error.code) || isMisdirected(error) || is(status.ErrTooManyRequests))
    return new UnavailableError(code, reason);
  return new EtcdError(code, error.message);
}

const timeoutText = ({ dialError }: DeadlineError): string =>
  dialError === "" ? "the request timed out" : `cannot connect to etcd: ${dialError}`;

/** Converts the reason for which the server canceled a watch. It is a message, or a status in Go's format. */
export function watchCancellation(reason: string): unknown {
  const [, name = "Canceled", message = reason] = /^rpc error: code = (\w+) desc = (.*)$/s.exec(reason) ?? [];
  const denial = [status.ErrPermissionDenied, status.ErrInvalidAuthToken, ...authErrors].find(
    (e) => e.message === message,
  );
  if (denial !== undefined) return new AuthError(status.grpcCodeNames[denial.code]!, message);
  return new EtcdError(name, message === "" ? "the server canceled the watch" : message);
}
