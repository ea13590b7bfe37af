/** Converts the errors of both etcd clients, and the console's own, to what the page shows. */
import * as library from "../../../client/library/index.js";
import { EtcdError, GrpcCode } from "../../../proto/errors/index.js";
import type { Failure } from "../protocol.js";

export class RequestError extends Error {
  readonly kind: Failure["kind"];

  constructor(kind: Failure["kind"], message: string) {
    super(message);
    this.kind = kind;
  }
}

export function failureOf(error: unknown): Failure {
  const text = error instanceof Error ? error.message : String(error);
  return { kind: kindOf(error), message: text.replace(/^latest balancer error: .*Error while dialing: (.*)"$/, "$1") };
}

function kindOf(error: unknown): Failure["kind"] {
  if (error instanceof RequestError) return error.kind;
  if (error instanceof library.AuthError) return "denied";
  if (error instanceof library.CompactedError) return "compacted";
  if (error instanceof library.UnavailableError) return "unavailable";
  if (error instanceof library.OutcomeUnknownError) return "outcome-unknown";
  // The library throws these for invalid arguments.
  if (error instanceof TypeError || error instanceof RangeError) return "invalid";
  if (!(error instanceof EtcdError)) return "other";
  if (error.code === GrpcCode.PermissionDenied || error.code === GrpcCode.Unauthenticated) return "denied";
  return error.code === GrpcCode.Unavailable || error.code === GrpcCode.DeadlineExceeded ? "unavailable" : "other";
}
