/**
 * Types for one step of a conformance run. Operations are plain JSON, so that a failing run can be stored, shrunk and
 * replayed. The generator creates them, the runner sends them, and the comparison inspects their requests.
 */
import type { Json, JsonObject } from "../support/index.js";

/** The RPCs that a conformance run may send. */
export type RpcName =
  | "etcdserverpb.KV/Range"
  | "etcdserverpb.KV/Put"
  | "etcdserverpb.KV/DeleteRange"
  | "etcdserverpb.KV/Txn"
  | "etcdserverpb.KV/RangeStream"
  | "etcdserverpb.KV/Compact"
  | "etcdserverpb.Lease/LeaseGrant"
  | "etcdserverpb.Lease/LeaseRevoke"
  | "etcdserverpb.Lease/LeaseKeepAlive"
  | "etcdserverpb.Lease/LeaseLeases"
  | "etcdserverpb.Lease/LeaseTimeToLive"
  | "etcdserverpb.Watch/Watch"
  | "etcdserverpb.Maintenance/Status"
  | "etcdserverpb.Maintenance/HashKV"
  | "etcdserverpb.Maintenance/Alarm"
  | "etcdserverpb.Cluster/MemberList"
  | "etcdserverpb.Auth/Authenticate"
  | "etcdserverpb.Auth/AuthStatus"
  | "etcdserverpb.Auth/AuthEnable"
  | "etcdserverpb.Auth/AuthDisable"
  | "grpc.health.v1.Health/Check"
  | "grpc.health.v1.Health/List"
  | "grpc.health.v1.Health/Watch";

/** A well-formed call over gRPC. */
export interface GrpcOperation {
  readonly kind: "grpc";
  readonly rpc: RpcName;
  readonly request: JsonObject;
  readonly headers?: Readonly<Record<string, string>>;
  /** For a put, the value is this many "x" bytes. They are generated when sending, to keep stored operations small. */
  readonly padValue?: number;
}

/** A call through the JSON gateway. `json` is the body that is sent, and `request` is the message that it encodes. */
export interface GatewayOperation {
  readonly kind: "gateway";
  readonly rpc: RpcName;
  readonly request: JsonObject;
  readonly json: string;
  readonly path: string;
  readonly padValue?: number;
}

/** An arbitrary HTTP/2 request, which may be malformed. */
export interface RawOperation {
  readonly kind: "raw";
  readonly path: string;
  /** Base64 of the whole body, frame prefixes included. */
  readonly body: string;
  readonly headers: Readonly<Record<string, string | null>>;
  /** Decode the reply as this RPC's response. */
  readonly rpc?: RpcName;
  /** Description of the deliberate defect, for reports. */
  readonly note: string;
}

/** An arbitrary HTTP/1.1 request. */
export interface HttpOperation {
  readonly kind: "http";
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  /** Latin-1 text, so that any bytes can be written. */
  readonly body: string;
  readonly note: string;
}

/** A watch on its own stream. Its outcome is every response that it receives until it is synced or canceled. */
export interface WatchOperation {
  readonly kind: "watch";
  readonly rpc: "etcdserverpb.Watch/Watch";
  /** A WatchCreateRequest. */
  readonly request: JsonObject;
}

/**
 * Opens or polls long-lived watches on one stream. The outcome contains, for each watch, the responses received since
 * the previous operation of this kind. A restart closes the watches.
 */
interface LiveWatchesOperation {
  readonly kind: "live";
  readonly rpc: "etcdserverpb.Watch/Watch";
  /** WatchCreateRequests that replace the open watches. If empty, the open watches are kept. */
  readonly creates: readonly JsonObject[];
}

/** Kills both members with SIGKILL and restarts them on their data directories. */
interface RestartOperation {
  readonly kind: "restart";
}

/** An operation that is sent to a member. */
export type RequestOperation =
  | GrpcOperation
  | GatewayOperation
  | RawOperation
  | HttpOperation
  | WatchOperation
  | LiveWatchesOperation;

/** One step of a run. */
export type Operation = RequestOperation | RestartOperation;

/** One server's response, without the parts that cannot be compared. */
export interface Outcome {
  /** gRPC status or HTTP status. */
  readonly status: number;
  /** gRPC message, or "" over HTTP. */
  readonly message: string;
  readonly httpStatus: number;
  readonly headers: JsonObject;
  /** The decoded response, or the raw text if it cannot be decoded. */
  readonly body: Json;
  /** For gRPC, whether the responses have no unknown fields and use Go's field order. */
  readonly canonical: boolean;
}

/** Formats an operation for reports, as JSON truncated to 1,500 characters. */
export const describe = (operation: Operation): string => {
  const text = JSON.stringify(operation);
  return text.length > 1500 ? `${text.slice(0, 1500)}… (${text.length} characters)` : text;
};
