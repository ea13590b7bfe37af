/**
 * Messages that the main thread and the HTTP worker exchange over their MessagePort: infrequent control messages, and
 * lock and election calls. All other calls, and all replies, go through the addon.
 */
import type { LogFields, ProfileRequest } from "../../platform/base/index.js";
import type { GatewayCounts } from "./gateway-counts.js";
import type { ProbeResult } from "./health-checks.js";
import type { ServerState } from "./server-state.js";

/** The worker's startup parameters. */
export interface HttpWorkerData {
  /** The number of a further thread of the JSON gateway. Default: 0, the HTTP thread. */
  readonly thread?: number;
  /** What the previous worker with this number has left. */
  readonly history?: CallHistory | undefined;
  /** Whether to send "busy" messages. */
  readonly reportsBusy?: boolean;
  /** The Unix socket to which the edge forwards clients' HTTP/1.1 connections. */
  readonly socketPath: string;
  /**
   * The socket for --listen-metrics-urls, which serves only metrics and health checks. Undefined if that flag is not
   * set.
   */
  readonly metricsSocketPath: string | undefined;
  /** Forces Node's HTTP server even if uWebSockets.js is available (--node-http-server). */
  readonly avoidsUws?: boolean;
  readonly mailboxHandle: number;
  /** Paths of the served RPCs, by method index. */
  readonly served: readonly string[];
  readonly enableGateway: boolean;
  readonly corsOrigins: readonly string[];
  readonly hostWhitelist: readonly string[];
  readonly serverVersion: string;
  /** Whether debug logging is initially enabled. */
  readonly logsDebug: boolean;
  /** Whether the gateway's calls are written to the audit log. */
  readonly isAudited: boolean;
  readonly samplesLoad: boolean;
  /** Settings for /debug/pprof/, or null if it is disabled. */
  readonly profiling: Profiling | null;
  /** Unary gateway calls that take longer than this many milliseconds are logged. */
  readonly slowAfterMs: number;
  /** The edge's limit on the message size. */
  readonly messageBytesMax: number;
  /** etcd's server-side request timeout: 5 s + 2 × election timeout. */
  readonly requestTimeoutMs: number;
  readonly state: ServerState;
  /** Shared memory of the `AlarmBoard`, which the apply thread writes. */
  readonly alarmBoard: SharedArrayBuffer;
}

/** The calls that a thread has made. */
export interface CallHistory {
  readonly counts: GatewayCounts;
  /** Sequence number in the ID of the last call. */
  readonly sequence: number;
}

interface Profiling {
  /** The process's command line. */
  readonly commandLine: readonly string[];
  /** Whether heap allocations are sampled from startup. */
  readonly samplesHeap: boolean;
}

/** A Lock or Election call for the HTTP thread to serve. Its request has been validated. */
export interface ConcurrencyCall {
  readonly id: number;
  /** Method index. */
  readonly method: number;
  /** Either `CallFlag.Gateway` or 0. */
  readonly flags: number;
  readonly connectionId: number;
  readonly token: Uint8Array | undefined;
  readonly message: Uint8Array;
}

/** Messages from the main thread about lock and election calls. */
export type ConcurrencyMessage =
  | { readonly kind: "call"; readonly call: ConcurrencyCall }
  | { readonly kind: "cancelCall"; readonly id: number }
  | { readonly kind: "endCalls" }
  | { readonly kind: "writableCall"; readonly id: number };

export type ToHttpWorker =
  | ConcurrencyMessage
  | { readonly kind: "state"; readonly state: ServerState; readonly acceptsCalls: boolean }
  | { readonly kind: "logsDebug"; readonly logsDebug: boolean }
  /** The outcome of a probe that the main thread served. */
  | { readonly kind: "probed"; readonly result: ProbeResult }
  /** The response to a "metrics", "vars", "profiles" or "read" request. */
  | { readonly kind: "texts"; readonly id: number; readonly texts: readonly string[] }
  /** Requests a "report", with a profile of the thread if `profile` is set. */
  | { readonly kind: "inspect"; readonly id: number; readonly profile: ProfileRequest | undefined }
  | { readonly kind: "close" };

export type FromHttpWorker =
  /** The worker has loaded its modules. Until then, another can take its place. */
  | { readonly kind: "loaded" }
  | { readonly kind: "listening"; readonly statFile: string }
  /** The thread has so much work that further threads may help. */
  | { readonly kind: "busy" }
  /** The response to "inspect". A further thread also sends one, with ID 0, when it closes. */
  | {
      readonly kind: "report";
      readonly id: number;
      readonly history: CallHistory;
      readonly profiles: readonly string[];
    }
  /** A call that was handed over has completed or been canceled. */
  | { readonly kind: "callEnded"; readonly id: number }
  /** Requests the other threads' metrics, and reports the gateway's call counts. */
  | { readonly kind: "metrics"; readonly id: number; readonly counts: GatewayCounts }
  /** Requests the body of /debug/vars. */
  | { readonly kind: "vars"; readonly id: number }
  /**
   * Requests a JSON-encoded `ThreadProfile` of each other thread. The response is empty if a profile is already in
   * progress.
   */
  | { readonly kind: "profiles"; readonly id: number; readonly request: ProfileRequest }
  /**
   * Requests a health check's read before the main thread accepts calls. The response is the error message, or empty on
   * success.
   */
  | { readonly kind: "read"; readonly id: number; readonly isSerializable: boolean }
  /** The thread has hit a fatal error and exits after this message. */
  | { readonly kind: "failed"; readonly message: string; readonly stack: string | undefined }
  | {
      readonly kind: "log";
      readonly level: "debug" | "info" | "warn" | "error";
      readonly message: string;
      readonly fields: LogFields | undefined;
    };
