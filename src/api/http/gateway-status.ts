/** Status codes, headers and JSON errors shared by the gateway's responses. */
import { type EtcdError, GrpcCode } from "../../proto/errors/index.js";
import { type HttpResponse, jsonType } from "./exchange.js";

/** HTTP status for each gRPC status code, indexed by code. */
export const httpStatuses = [
  200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401,
] as const;

/** The only gRPC response header that grpc-gateway forwards. */
export const metadataTypeHeader = ["Grpc-Metadata-Content-Type", "application/grpc"] as const;

/** Returns the gateway's JSON response for a gRPC error. */
export function errorResponse({ code, message }: EtcdError): HttpResponse {
  const text = message === "" ? "" : `, "message":${JSON.stringify(message)}`;
  const headers: [string, string][] = [[...jsonType]];
  if (code === GrpcCode.Unauthenticated) headers.push(["WWW-Authenticate", message]);
  return { status: httpStatuses[code], headers, body: `{"code":${code}${text}}` };
}
