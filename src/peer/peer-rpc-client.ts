/** The client side of the peer RPCs: builds the HTTP requests and parses the responses. */
import type { Agent, IncomingHttpHeaders, OutgoingHttpHeaders } from "node:http";
import {
  ErrClusterIdMismatch,
  ErrCompacted,
  ErrFutureRevision,
  ErrLearnerNotReady,
  ErrMemberNotFound,
  ErrMemberNotLearner,
  errorOf,
  GrpcCode,
} from "../proto/errors/index.js";
import { memberIdText, parseMembers } from "../state/membership/index.js";
import {
  decodeLeaseInternalResponse,
  decodeLeaseKeepAliveResponse,
  encodeLeaseInternalRequest,
  encodeLeaseKeepAliveRequest,
} from "../proto/index.js";
import { parseMemberView } from "./member-view.js";
import { confirmPath, type OwnRequests } from "./caller-proof.js";
import { parseMaintenanceReport } from "./maintenance-report.js";
import {
  isFromEtcdTs,
  formerIdHeader,
  historyHeader,
  idsOf,
  ifReadyHeader,
  PeerUrls,
  wholeBody,
  type PeerRequest,
} from "./peer-client.js";
import type { PeerDialer } from "./peer-dialer.js";
import {
  compactedText,
  futureRevisionText,
  idNotFound,
  leaseNotFound,
  learnerNotReady,
  notLearner,
} from "./peer-error-texts.js";
import {
  bidVerdicts,
  peerHealths,
  viewPath,
  type PeerRpcRequest,
  type PeerRpcResponse,
  type PeerTopic,
} from "./peer-rpc.js";

const responseBytesMax = 64 << 20;

interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
  /** The body as text, without its trailing newline. */
  readonly text: string;
}

/** The HTTP encoding of one peer RPC. */
interface RpcCodec<T extends PeerTopic> {
  readonly request: (rpc: PeerRpcRequest<T>) => RequestWithBody;
  /** Parses the response. Returns null if the peer could not serve the request. */
  readonly read: (response: HttpResponse) => PeerRpcResponse<T>;
}

/** Parses a response that Go's encoding/json wrote, in which 64-bit integers are numbers rather than strings. */
const json = (body: Buffer): Record<string, unknown> => JSON.parse(body.toString()) as Record<string, unknown>;
const protobuf = { "Content-Type": "application/protobuf" };
const numberOf = (value: unknown): number => (typeof value === "number" ? value : 0);
const textOf = (value: unknown): string => (typeof value === "string" ? value : "");

const codecs: { readonly [T in PeerTopic]: RpcCodec<T> } = {
  version: {
    request: () => ({ method: "GET", path: "/version" }),
    read: ({ status, headers, body }) => {
      if (status !== 200) return null;
      const { etcdserver, etcdcluster } = json(body);
      const runsEtcdTs = isFromEtcdTs(headers);
      const backsUp = headers["x-etcd-ts-backup"] === "true";
      const claim = historyHeader in headers ? { claim: String(headers[historyHeader]) } : {};
      return {
        value: { server: textOf(etcdserver), cluster: textOf(etcdcluster), runsEtcdTs, backsUp, ...claim },
      };
    },
  },
  members: {
    request: () => ({ method: "GET", path: "/members" }),
    read: ({ status, headers, body }) => {
      const id = headers["x-etcd-cluster-id"];
      if (status !== 200 || typeof id !== "string" || !/^[0-9a-f]{1,16}$/i.test(id)) return null;
      return { value: { clusterId: BigInt(`0x${id}`), members: parseMembers(body) } };
    },
  },
  hashKv: {
    request: ({ revision }) => ({ method: "GET", path: "/members/hashkv", body: JSON.stringify({ revision }) }),
    read: ({ status, body, text }) => {
      if (status === 400 && text.includes(compactedText)) return { error: new ErrCompacted() };
      if (status === 400 && text.includes(futureRevisionText)) return { error: new ErrFutureRevision() };
      if (status === 412) return { error: new ErrClusterIdMismatch() };
      if (status !== 200) return null;
      const { header, hash, compact_revision, hash_revision } = json(body);
      return {
        value: {
          hash: numberOf(hash),
          compactRevision: numberOf(compact_revision),
          revision: numberOf(hash_revision),
          currentRevision: numberOf((header as { revision?: unknown } | undefined)?.revision),
        },
      };
    },
  },
  promote: {
    request: ({ id, token, ifReady = false }) => ({
      method: "POST",
      path: `/members/promote/${id}`,
      headers: { ...(token !== undefined && { Authorization: token }), ...(ifReady && { [ifReadyHeader]: "1" }) },
    }),
    read: ({ status, body, text }) => {
      if (status === 404 && text === idNotFound) return { error: new ErrMemberNotFound() };
      if (status === 412 && text === notLearner) return { error: new ErrMemberNotLearner() };
      if (status === 412 && text === learnerNotReady) return { error: new ErrLearnerNotReady() };
      return status === 200 ? { value: parseMembers(body) } : null;
    },
  },
  renewLease: {
    request: ({ id }) => ({
      method: "POST",
      path: "/leases",
      headers: protobuf,
      body: encodeLeaseKeepAliveRequest({ ID: BigInt.asIntN(64, id) }),
    }),
    read: ({ status, body, text }) => {
      if (status === 404 && text === leaseNotFound) return { value: null };
      return status === 200 ? { value: decodeLeaseKeepAliveResponse(body).TTL } : null;
    },
  },
  leaseTimeToLive: {
    request: ({ id, withKeys }) => ({
      method: "POST",
      path: "/leases/internal",
      headers: protobuf,
      body: encodeLeaseInternalRequest({
        LeaseTimeToLiveRequest: { ID: BigInt.asIntN(64, id), keys: withKeys },
      }),
    }),
    read: ({ status, body, text }) => {
      if (status === 404 && text === leaseNotFound) return { value: null };
      const response = status === 200 ? decodeLeaseInternalResponse(body).LeaseTimeToLiveResponse : undefined;
      if (response === undefined) return null;
      return {
        value: {
          ttl: response.TTL,
          grantedTtl: response.grantedTTL,
          keys: response.keys.map((key) => Uint8Array.from(key)),
        },
      };
    },
  },
  replaceMember: {
    request: ({ peerURLs, formerId }) => ({
      method: "POST",
      path: "/members/replace",
      headers: { ...(formerId !== null && { [formerIdHeader]: memberIdText(formerId) }) },
      body: JSON.stringify(peerURLs),
    }),
    read: ({ status, text }) => {
      if (status === 404) return { value: null };
      if (status === 401 || status === 412) return { error: errorOf(GrpcCode.Unavailable, text) };
      return status === 200 ? { value: BigInt(text) } : null;
    },
  },
  maintenance: {
    request: () => ({ method: "GET", path: "/members/maintenance" }),
    read: ({ status, body }) => {
      if (status === 404) return { value: null };
      return status === 200 ? { value: parseMaintenanceReport(json(body)) } : null;
    },
  },
  health: {
    request: () => ({ method: "GET", path: "/members/health" }),
    read: ({ status, text }) => {
      if (status === 404) return { value: null };
      return status === 200 ? { value: peerHealths.find((health) => health === text) ?? "sick" } : null;
    },
  },
  bid: {
    request: ({ id, priority }) => ({
      method: "POST",
      path: "/members/bid",
      body: JSON.stringify({ id: memberIdText(id), priority }),
    }),
    read: ({ status, text }) => {
      if (status === 404) return { value: null };
      return status === 200 ? { value: bidVerdicts.find((verdict) => verdict === text) ?? "busy" } : null;
    },
  },
  readiness: {
    request: ({ index, voters }) => ({
      method: "POST",
      path: "/members/readiness",
      body: JSON.stringify({ index, voters: voters.map(memberIdText) }),
    }),
    read: ({ status, body }) => {
      if (status === 404) return { value: null };
      if (status !== 200) return null;
      const fields = json(body);
      const unreached = idsOf(fields["unreached"]);
      const lacksLineage = fields["lacksLineage"] === true;
      return unreached && { value: { appliedIndex: numberOf(fields["appliedIndex"]), unreached, lacksLineage } };
    },
  },
  view: {
    request: () => ({ method: "GET", path: viewPath }),
    read: ({ status, body }) => {
      if (status === 404) return { value: null };
      return status === 200 ? { value: parseMemberView(json(body)) } : null;
    },
  },
  downgradeEnabled: {
    request: () => ({ method: "GET", path: "/downgrade/enabled" }),
    read: ({ status, text }) => (status === 200 ? { value: text === "true" } : null),
  },
};

/** Time that a peer gets to hash one GiB of its store, which it may have to read from its disk. */
const hashMsPerGiB = 30_000;

/** RPCs that get the longer timeout, because the peer must hash its store or wait for Raft. */
const workTopics: ReadonlySet<PeerTopic> = new Set([
  "hashKv",
  "promote",
  "replaceMember",
  "readiness",
  "downgradeEnabled",
  "renewLease",
]);

/**
 * RPCs that change the membership. They carry a nonce with which the receiver verifies the sender (see
 * caller-proof.ts), and are never retried automatically.
 */
const membershipTopics: ReadonlySet<PeerTopic> = new Set(["promote", "replaceMember"]);

/** Options for peer RPCs. The timeouts apply to each of the peer's URLs, which are tried in order. */
export interface PeerRpcOptions {
  /** Connection timeout, and the overall timeout of most RPCs. */
  readonly timeoutMs: number;
  /** Overall timeout of the RPCs for which the peer must hash its store or wait for Raft (`workTopics`). */
  readonly workTimeoutMs: number;
  /** The sender's identity headers. They omit the member and cluster IDs while a joining member does not know them. */
  readonly headers: OutgoingHttpHeaders;
  readonly dialer: PeerDialer;
  /** Keeps connections open, so that a request usually needs neither a name lookup nor a handshake. */
  readonly agent: Agent;
  readonly ownRequests: OwnRequests;
}

/** Sends a peer RPC. Resolves with null if no URL returns a usable response. */
export async function callPeer<T extends PeerTopic>(
  peerUrls: readonly string[],
  rpc: PeerRpcRequest<T>,
  { timeoutMs, workTimeoutMs, headers, dialer, agent, ownRequests }: PeerRpcOptions,
): Promise<PeerRpcResponse<T>> {
  const codec = codecs[rpc.topic as T] as RpcCodec<T>;
  const baseRequest = codec.request(rpc);
  const storeBytes = "storeBytes" in rpc ? Number(rpc.storeBytes) : 0;
  const hashMs = (storeBytes / 2 ** 30) * hashMsPerGiB;
  const limits = { dialMs: timeoutMs, responseMs: workTopics.has(rpc.topic) ? workTimeoutMs + hashMs : timeoutMs };
  for (const url of peerUrls) {
    const urls = new PeerUrls([url], dialer);
    const request = { ...baseRequest, headers: { ...headers, ...baseRequest.headers } };
    const sent = membershipTopics.has(rpc.topic)
      ? ownRequests.withProof(baseRequest.path, (proof) =>
          sendOnce(urls, { ...request, headers: { ...request.headers, ...proof } }, limits),
        )
      : onPooledConnection(urls, { ...request, agent }, limits);
    const response = await sent.catch(() => null);
    const result = response === null ? null : readOrNull(codec, response);
    if (result !== null) return result;
  }
  return null;
}

/**
 * Asks the process at these peer URLs whether it sent a request that this member received, and returns true if it did.
 * `claim` holds that request's path and nonce. See caller-proof.ts.
 */
export async function confirmAt(
  peerUrls: readonly string[],
  claim: string,
  { timeoutMs, headers, dialer }: PeerRpcOptions,
): Promise<boolean> {
  const request = { method: "POST", path: confirmPath, headers, body: claim } as const;
  const limits = { dialMs: timeoutMs, responseMs: timeoutMs };
  const responses = await Promise.all(
    peerUrls.map((url) => sendOnce(new PeerUrls([url], dialer), request, limits).catch(() => null)),
  );
  return responses.some((response) => response?.status === 204 && isFromEtcdTs(response.headers));
}

/** Parses a response, and returns null if it is malformed. A peer's response is untrusted input. */
function readOrNull<T extends PeerTopic>(codec: RpcCodec<T>, response: HttpResponse): PeerRpcResponse<T> {
  try {
    return codec.read(response);
  } catch {
    return null;
  }
}

type RequestWithBody = PeerRequest & { readonly body?: Uint8Array | string };

interface Limits {
  readonly dialMs: number;
  readonly responseMs: number;
}

/** The peer closed an idle connection just as a request was sent on it. */
class StaleConnectionError extends Error {}

async function onPooledConnection(
  urls: PeerUrls,
  { agent, ...request }: RequestWithBody & { readonly agent: Agent },
  limits: Limits,
): Promise<HttpResponse> {
  try {
    return await sendOnce(urls, { ...request, agent }, limits);
  } catch (error) {
    if (!(error instanceof StaleConnectionError)) throw error;
    return sendOnce(urls, request, limits);
  }
}

export function sendOnce(
  urls: PeerUrls,
  { body, ...options }: RequestWithBody,
  { dialMs, responseMs }: Limits,
): Promise<HttpResponse> {
  return new Promise((resolve, reject) => {
    const length = body === undefined ? 0 : Buffer.byteLength(body);
    const request = urls.request({ ...options, headers: { ...options.headers, "Content-Length": length } });
    const abort = (): void => void request.destroy(new Error("timed out"));
    const dialTimer = setTimeout(abort, dialMs);
    const responseTimer = setTimeout(abort, responseMs);
    request.on("socket", (socket) => {
      if (socket.pending) socket.once("connect", () => clearTimeout(dialTimer));
      else clearTimeout(dialTimer);
    });
    request.on("close", () => {
      clearTimeout(dialTimer);
      clearTimeout(responseTimer);
    });
    request.on("error", (error: NodeJS.ErrnoException) =>
      reject(
        request.reusedSocket && ["ECONNRESET", "EPIPE"].includes(error.code ?? "") ? new StaleConnectionError() : error,
      ),
    );
    request.on("response", (response) => {
      wholeBody(response, responseBytesMax).then((responseBody) => {
        const { statusCode = 0, headers } = response;
        resolve({ status: statusCode, headers, body: responseBody, text: responseBody.toString().replace(/\n$/, "") });
      }, reject);
    });
    request.end(body);
  });
}
