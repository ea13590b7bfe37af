/**
 * What main and the HTTP worker tell each other by MessagePort: rare things, and calls of locks and elections. All
 * other calls, and all replies, go by the addon.
 */
import type { LogFields, ProfileRequest } from "../../platform/base/index.js";
import type { GatewayCounts } from "./gateway-counts.js";
import type { ServerState } from "./server-state.js";

/** What a worker is started with. */
export interface HttpWorkerData {
  /** The Unix socket that the edge gives clients' HTTP/1.1 connections to. */
  readonly socketPath: string;
  /** That for connections of --listen-metrics-urls: metrics and health checks alone. Undefined: there are none. */
  readonly metricsSocketPath: string | undefined;
  /** HTTP is Node's own even where uWebSockets.js loads, so that tests see both. */
  readonly avoidsUws?: boolean;
  readonly mailboxHandle: number;
  /** Paths of the RPCs that main serves, by their method index. */
  readonly served: readonly string[];
  readonly enableGateway: boolean;
  readonly corsOrigins: readonly string[];
  readonly hostWhitelist: readonly string[];
  readonly serverVersion: string;
  /** Whether lines of level debug are wanted, at first. */
  readonly logsDebug: boolean;
  /** The audit log is to be told of the gateway's calls. */
  readonly isAudited: boolean;
  /** What /debug/pprof/ is served with; null: it is not. */
  readonly profiling: Profiling | null;
  /** Unary calls of the gateway that take longer are logged; milliseconds. */
  readonly slowAfterMs: number;
  /** The edge's limit of a message. */
  readonly messageBytesMax: number;
  /** etcd's server-side limit of a request: 5 s + 2 × election timeout. */
  readonly requestTimeoutMs: number;
  readonly state: ServerState;
  /** Memory of the `AlarmBoard` that apply writes. */
  readonly alarmBoard: SharedArrayBuffer;
}

interface Profiling {
  /** What the process was started with. */
  readonly commandLine: readonly string[];
  /** What is allocated is sampled from the start. */
  readonly samplesHeap: boolean;
}

/** A call of Lock or Election that the HTTP thread is to serve; its message has been validated. */
export interface ConcurrencyCall {
  readonly id: number;
  /** Method index. */
  readonly method: number;
  /** CallFlag.Gateway, or nothing. */
  readonly flags: number;
  readonly connectionId: number;
  readonly token: Uint8Array | undefined;
  readonly message: Uint8Array;
}

/** What main tells of such calls. */
export type ConcurrencyMessage =
  | { readonly kind: "call"; readonly call: ConcurrencyCall }
  | { readonly kind: "cancelCall"; readonly id: number }
  | { readonly kind: "writableCall"; readonly id: number };

export type ToHttpWorker =
  | ConcurrencyMessage
  | { readonly kind: "state"; readonly state: ServerState }
  | { readonly kind: "logsDebug"; readonly logsDebug: boolean }
  /** Answers "metrics", "vars", "profiles" and "read". */
  | { readonly kind: "texts"; readonly id: number; readonly texts: readonly string[] }
  | { readonly kind: "close" };

export type FromHttpWorker =
  | { readonly kind: "listening" }
  /** A call that was handed over has been answered, or its client is gone. */
  | { readonly kind: "callEnded"; readonly id: number }
  /** Asks for the other threads' metrics, and tells of this one's calls. */
  | { readonly kind: "metrics"; readonly id: number; readonly counts: GatewayCounts }
  /** Asks for what /debug/vars tells. */
  | { readonly kind: "vars"; readonly id: number }
  /** Asks for a `ThreadProfile` of each other thread, as JSON; none: one is being made already. */
  | { readonly kind: "profiles"; readonly id: number; readonly request: ProfileRequest }
  /** Asks for a health check's read while main takes no calls yet; answered by why it fails, or nothing. */
  | { readonly kind: "read"; readonly id: number; readonly isSerializable: boolean }
  /** The thread cannot go on; it ends after this. */
  | { readonly kind: "failed"; readonly message: string; readonly stack: string | undefined }
  | {
      readonly kind: "log";
      readonly level: "debug" | "info" | "warn" | "error";
      readonly message: string;
      readonly fields: LogFields | undefined;
    };
