/** HTTP handlers for the peer RPCs. They pass each request to the member, and format the response as etcd does. */
import type { IncomingMessage } from "node:http";
import {
  ErrCompacted,
  ErrFutureRevision,
  ErrLearnerNotReady,
  ErrMemberNotFound,
  ErrMemberNotLearner,
  type EtcdError,
  type EtcdErrorClass,
} from "../proto/errors/index.js";
import { formatMembers, memberIdText } from "../state/membership/index.js";
import {
  decodeLeaseInternalRequest,
  decodeLeaseKeepAliveRequest,
  encodeLeaseInternalResponse,
  encodeLeaseKeepAliveResponse,
} from "../proto/index.js";
import type { CallerCheck } from "./caller-check.js";
import { formatMaintenanceReport } from "./maintenance-report.js";
import { formatMemberView } from "./member-view.js";
import type { PeerHandler } from "./network.js";
import {
  BodyTooLargeError,
  formerIdHeader,
  historyHeaders,
  idOf,
  idsOf,
  ifReadyHeader,
  pathOf,
  isFromEtcdTs,
  wholeBody,
} from "./peer-client.js";
import * as words from "./peer-error-texts.js";
import { viewPath, type MemberView, type PeerRpcRequest, type PeerRpcResponse, type PeerTopic } from "./peer-rpc.js";

const bodyBytesMax = 1 << 16;

export interface PeerResponse {
  readonly status: number;
  readonly type?: string;
  readonly body: Uint8Array | string;
  /** Value of the Allow header, for a request that used the wrong method. */
  readonly allow?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

/** Builds an error response like Go's http.Error. */
export const errorResponse = (status: number, text: string): PeerResponse => ({ status, body: `${text}\n` });
export const pathNotFound = errorResponse(404, "404 page not found");
export const methodNotAllowed = (allow: string): PeerResponse => ({
  ...errorResponse(405, "Method Not Allowed"),
  allow,
});

/**
 * Returns a 401 response for a request whose sender could not be verified by calling back a member's peer URL (see
 * caller-proof.ts). The status is not 403, which etcd members interpret as their own removal.
 */
export function unconfirmedCaller(callers: CallerCheck, request: IncomingMessage): PeerResponse {
  callers.logRejection(request);
  return errorResponse(401, "no member has confirmed this request at its peer URL");
}

const internalError: PeerResponse = {
  status: 500,
  type: "application/json",
  body: '{"message":"Internal Server Error"}',
};
const jsonBody = (text: string): PeerResponse => ({ status: 200, type: "application/json", body: text });
const protobufBody = (body: Uint8Array): PeerResponse => ({ status: 200, type: "application/protobuf", body });

/**
 * Wraps `instanceof`. All error classes are structurally identical, so using it directly would narrow types
 * incorrectly.
 */
const isA = (error: EtcdError, kind: EtcdErrorClass): boolean => error instanceof kind;

export type RpcHandler = Pick<PeerHandler, "handleRequest">;

function callHandler<T extends PeerTopic>(member: RpcHandler, request: PeerRpcRequest<T>): Promise<PeerRpcResponse<T>> {
  return new Promise((resolve) => member.handleRequest(request, resolve));
}

type Route = (
  member: PeerHandler,
  request: IncomingMessage,
  callers: CallerCheck,
  leases: RpcHandler,
) => Promise<PeerResponse>;

async function members(member: PeerHandler): Promise<PeerResponse> {
  const result = await callHandler(member, { topic: "members" });
  return result !== null && "value" in result ? jsonBody(`${formatMembers(result.value.members)}\n`) : internalError;
}

async function version(member: PeerHandler): Promise<PeerResponse> {
  const result = await callHandler(member, { topic: "version" });
  if (result === null || "error" in result) return internalError;
  const { server, cluster, backsUp } = result.value;
  // The storage version follows the cluster version.
  const storage = cluster === "not_decided" ? "unknown" : cluster;
  const response = jsonBody(JSON.stringify({ etcdserver: server, etcdcluster: cluster, storage }));
  return { ...response, headers: { "X-Etcd-Ts-Backup": String(backsUp), ...historyHeaders(member) } };
}

async function maintenance(member: PeerHandler, request: IncomingMessage): Promise<PeerResponse> {
  if (request.headers["x-etcd-cluster-id"] !== memberIdText(member.clusterId))
    return errorResponse(412, words.clusterMismatch);
  const result = await callHandler(member, { topic: "maintenance" });
  if (result === null || "error" in result) return internalError;
  return result.value === null ? pathNotFound : jsonBody(formatMaintenanceReport(result.value));
}

async function health(member: PeerHandler, request: IncomingMessage): Promise<PeerResponse> {
  if (request.headers["x-etcd-cluster-id"] !== memberIdText(member.clusterId))
    return errorResponse(412, words.clusterMismatch);
  const result = await callHandler(member, { topic: "health" });
  return result !== null && "value" in result ? { status: 200, body: String(result.value) } : internalError;
}

async function bid(member: PeerHandler, request: IncomingMessage): Promise<PeerResponse> {
  if (request.headers["x-etcd-cluster-id"] !== memberIdText(member.clusterId))
    return errorResponse(412, words.clusterMismatch);
  const fields = JSON.parse((await wholeBody(request, bodyBytesMax)).toString()) as Record<string, unknown>;
  const [id, priority] = [idOf(String(fields["id"])), fields["priority"]];
  if (id === null || typeof priority !== "number" || !Number.isSafeInteger(priority) || priority <= 0)
    return errorResponse(400, "error unmarshalling request");
  const result = await callHandler(member, { topic: "bid", id, priority });
  return result !== null && "value" in result ? { status: 200, body: String(result.value) } : internalError;
}

async function readiness(member: PeerHandler, request: IncomingMessage): Promise<PeerResponse> {
  if (request.headers["x-etcd-cluster-id"] !== memberIdText(member.clusterId))
    return errorResponse(412, words.clusterMismatch);
  const fields = JSON.parse((await wholeBody(request, bodyBytesMax)).toString()) as Record<string, unknown>;
  const [index, voters] = [fields["index"], idsOf(fields["voters"])];
  if (typeof index !== "number" || voters === null) return errorResponse(400, "error unmarshalling request");
  const result = await callHandler(member, { topic: "readiness", index, voters });
  if (result === null || "error" in result || result.value === null) return internalError;
  return jsonBody(JSON.stringify({ ...result.value, unreached: result.value.unreached.map(memberIdText) }));
}

export const viewResponse = (view: MemberView): PeerResponse => jsonBody(formatMemberView(view));

async function view(member: PeerHandler): Promise<PeerResponse> {
  const result = await callHandler(member, { topic: "view" });
  return result === null || "error" in result || result.value === null ? internalError : viewResponse(result.value);
}

async function downgradeEnabled(member: PeerHandler): Promise<PeerResponse> {
  const result = await callHandler(member, { topic: "downgradeEnabled" });
  return result !== null && "value" in result
    ? { status: 200, body: String(result.value) }
    : errorResponse(500, "failed linearized read");
}

async function hashKv(member: PeerHandler, request: IncomingMessage): Promise<PeerResponse> {
  const clusterId = request.headers["x-etcd-cluster-id"];
  if (clusterId !== undefined && clusterId !== memberIdText(member.clusterId))
    return errorResponse(412, words.clusterMismatch);
  const revision = revisionOf((await wholeBody(request, bodyBytesMax)).toString());
  if (revision === null) return errorResponse(400, "error unmarshalling request");
  const result = await callHandler(member, { topic: "hashKv", revision });
  if (result === null) return internalError;
  if ("error" in result) {
    if (isA(result.error, ErrCompacted)) return errorResponse(400, words.compactedText);
    if (isA(result.error, ErrFutureRevision)) return errorResponse(400, words.futureRevisionText);
    return errorResponse(400, result.error.message);
  }
  const { hash, compactRevision, currentRevision, revision: hashed } = result.value;
  // Go's JSON encoding omits zero values.
  const fields = { hash, compact_revision: compactRevision, hash_revision: hashed };
  const nonZero = Object.entries(fields).filter(([, value]) => value !== 0);
  return jsonBody(JSON.stringify({ header: { revision: currentRevision }, ...Object.fromEntries(nonZero) }));
}

function revisionOf(body: string): number | null {
  try {
    const { revision = 0 } = JSON.parse(body) as { revision?: unknown };
    return Number.isSafeInteger(revision) ? (revision as number) : null;
  } catch {
    return null;
  }
}

async function promote(member: PeerHandler, request: IncomingMessage, callers: CallerCheck): Promise<PeerResponse> {
  const text = pathOf(request).slice("/members/promote/".length);
  if (!/^\d{1,20}$/.test(text) || BigInt(text) > 0xffff_ffff_ffff_ffffn)
    return errorResponse(404, `member ${text} not found in cluster`);
  const needsAdmin = !(await callers.isMember(member, request));
  const token = request.headers.authorization;
  const condition = ifReadyHeader in request.headers && { ifReady: true };
  const result = await callHandler(member, { topic: "promote", id: BigInt(text), token, needsAdmin, ...condition });
  if (result === null) return internalError;
  if ("value" in result) return jsonBody(`${formatMembers(result.value)}\n`);
  const { error } = result;
  if (isA(error, ErrMemberNotFound)) return errorResponse(404, words.idNotFound);
  if (isA(error, ErrMemberNotLearner)) return errorResponse(412, words.notLearner);
  return isA(error, ErrLearnerNotReady) ? errorResponse(412, words.learnerNotReady) : internalError;
}

async function replaceMember(
  member: PeerHandler,
  request: IncomingMessage,
  callers: CallerCheck,
): Promise<PeerResponse> {
  const peerURLs: unknown = JSON.parse((await wholeBody(request, bodyBytesMax)).toString());
  if (!Array.isArray(peerURLs) || !peerURLs.every((url) => typeof url === "string"))
    return errorResponse(400, "error unmarshalling request");
  if (!(await callers.mayReplace(member, request, peerURLs))) return unconfirmedCaller(callers, request);
  const formerId = idOf(request.headers[formerIdHeader]);
  const result = await callHandler(member, { topic: "replaceMember", peerURLs, formerId });
  if (result === null) return internalError;
  if ("error" in result) return errorResponse(412, result.error.message);
  return { status: 200, body: String(result.value) };
}

async function renewLease(member: RpcHandler, request: IncomingMessage): Promise<PeerResponse> {
  const id = BigInt.asUintN(64, decodeLeaseKeepAliveRequest(await wholeBody(request, bodyBytesMax)).ID);
  const result = await callHandler(member, { topic: "renewLease", id });
  if (result === null) return errorResponse(400, words.notPrimary);
  if ("error" in result) return errorResponse(400, result.error.message);
  if (result.value === null) return errorResponse(404, words.leaseNotFound);
  return protobufBody(encodeLeaseKeepAliveResponse({ ID: BigInt.asIntN(64, id), TTL: result.value }));
}

async function leaseTimeToLive(member: RpcHandler, request: IncomingMessage): Promise<PeerResponse> {
  const ttlRequest = decodeLeaseInternalRequest(await wholeBody(request, bodyBytesMax)).LeaseTimeToLiveRequest;
  const id = ttlRequest?.ID ?? 0n;
  const rpc = { topic: "leaseTimeToLive", id: BigInt.asUintN(64, id), withKeys: ttlRequest?.keys ?? false } as const;
  const result = await callHandler(member, rpc);
  if (result === null) return errorResponse(500, words.notPrimary);
  if ("error" in result) return errorResponse(400, result.error.message);
  if (result.value === null) return errorResponse(404, words.leaseNotFound);
  const { ttl, grantedTtl, keys } = result.value;
  return protobufBody(
    encodeLeaseInternalResponse({
      LeaseTimeToLiveResponse: { header: {}, ID: id, TTL: ttl, grantedTTL: grantedTtl, keys },
    }),
  );
}

const routes: Readonly<Record<string, readonly [method: string, route: Route]>> = {
  "/members": ["GET", members],
  "/version": ["GET", version],
  "/downgrade/enabled": ["GET", downgradeEnabled],
  [viewPath]: ["GET", view],
  "/members/bid": ["POST", bid],
  "/members/hashkv": ["GET", hashKv],
  "/members/health": ["GET", health],
  "/members/maintenance": ["GET", maintenance],
  "/members/promote/": ["POST", promote],
  "/members/readiness": ["POST", readiness],
  "/members/replace": ["POST", replaceMember],
  "/leases": ["POST", (_member, request, _callers, leases) => renewLease(leases, request)],
  "/leases/internal": ["POST", (_member, request, _callers, leases) => leaseTimeToLive(leases, request)],
};

/** etcd has no such routes, so they exist only for callers that identify as etcd-ts. */
const extensionPaths: ReadonlySet<string> = new Set([
  viewPath,
  "/members/bid",
  "/members/readiness",
  "/members/replace",
  "/members/health",
  "/members/maintenance",
]);

/** Routes and handles a peer RPC. `leases` handles those about leases. Never rejects. */
export async function handlePeerRpc(
  member: PeerHandler,
  request: IncomingMessage,
  callers: CallerCheck,
  leases: RpcHandler,
): Promise<PeerResponse> {
  const path = pathOf(request);
  const found = routes[path.startsWith("/members/promote/") ? "/members/promote/" : path];
  if (found === undefined || (extensionPaths.has(path) && !isFromEtcdTs(request.headers))) return pathNotFound;
  const [method, route] = found;
  if (request.method !== method) return methodNotAllowed(method);
  try {
    return await route(member, request, callers, leases);
  } catch (error) {
    if (error instanceof BodyTooLargeError) return errorResponse(413, error.message);
    return errorResponse(400, "error unmarshalling request");
  }
}
