/**
 * Bindings of the edge, the Rust threads that speak HTTP/2 and gRPC. It delivers calls in call batches (call-batch.ts)
 * and accepts reply batches (reply-batch.ts).
 *
 * Invariants: a call's records arrive in order, and no record that continues a call follows its Cancel. A reply to a
 * call that has ended is dropped. While the queue of undrained calls is over its limit, the edge stops reading from
 * clients.
 *
 * Thread: `startEdge` and the `Edge` belong to one thread. Any thread may send reply batches and call `gatewaySubmit`.
 */
import { systemReason } from "../base/index.js";
import { addon } from "./addon.js";
import type { EdgeAudit } from "./audit.js";

/** The streaming type of an RPC method. */
export const MethodKind = { Unary: 0, ClientStream: 1, ServerStream: 2, Bidi: 3 } as const;
export type MethodKind = (typeof MethodKind)[keyof typeof MethodKind];

interface EdgeMethod {
  /** "/etcdserverpb.KV/Put" */
  readonly path: string;
  readonly kind: MethodKind;
  /**
   * Marks a unary call that may wait for other calls, as Lock does. Such a call is exempt from the per-connection limit
   * on calls in flight, beyond which the edge queues a connection's calls.
   */
  readonly blocking?: boolean;
}

/** A TCP address or the path of a Unix socket. Port 0 selects a free port. */
export type EdgeAddress = { readonly host: string; readonly port: number } | { readonly path: string };

/** An address to listen on, and the protocols served there. */
export interface EdgeListener {
  readonly address: EdgeAddress;
  /** Whether to serve gRPC (HTTP/2 with prior knowledge). */
  readonly grpc: boolean;
  /** Unix socket of the HTTP server to which non-gRPC connections are proxied. If absent, they are closed. */
  readonly httpSocketPath?: string;
  /** "only" requires TLS, and "both" accepts TLS and plaintext. If absent, only plaintext is accepted. */
  readonly tls?: "both" | "only";
  /** With TLS: if a client's certificate has SANs, one of them must match the address that the client connects from. */
  readonly checksHosts?: boolean;
  /** Whether this listener serves only metrics and health checks. */
  readonly isMetrics?: boolean;
}

/**
 * TLS configuration for all listeners, or for outgoing connections: our certificate and how to verify the other side.
 */
export interface NativeTlsConfig {
  /**
   * Our certificate chain in PEM, whose private key is `key`. If empty, outgoing connections present no certificate.
   */
  readonly certificate: Uint8Array;
  readonly key: Uint8Array;
  /** The CAs, in PEM, that verify the other side. If null, clients need no certificate and servers are not verified. */
  readonly trustedCas: Uint8Array | null;
  /** Certificate revocation list in DER or PEM. Used only by listeners. */
  readonly revocationList: Uint8Array | null;
  /** If not empty, the other side's certificate must be valid for one of these hostnames. */
  readonly allowedHostnames: readonly string[];
  /** If not empty, the other side's certificate must have one of these common names. */
  readonly allowedCommonNames: readonly string[];
  readonly allowsTls12: boolean;
  readonly allowsTls13: boolean;
  /** IANA numbers of the allowed TLS 1.2 cipher suites. Empty allows all. */
  readonly cipherSuites: readonly number[];
  /** Whether the common name of a client's certificate can serve as a username. If so, Connect records include it. */
  readonly identifiesUsers: boolean;
}

export interface EdgeOptions {
  readonly listeners: readonly EdgeListener[];
  /** Required if any listener uses TLS. */
  readonly tls?: NativeTlsConfig;
  /**
   * HTTP/1.1 paths whose requests can wait indefinitely. They are canceled as soon as the client half-closes its
   * connection, whereas other requests still get their response.
   */
  readonly longPollHttpPaths?: readonly string[];
  /** A Unix socket that serves GET requests for `httpPaths` and their subpaths while the HTTP server is not listening. */
  readonly probes?: { readonly socketPath: string; readonly httpPaths: readonly string[] };
  /** Sets SO_REUSEPORT, so that other processes can listen on the same TCP ports. Default: false. */
  readonly reusePort?: boolean;
  /** The methods to serve. Call records identify a method by its index in this list. */
  readonly methods: readonly EdgeMethod[];
  /** Maximum size of a received message in bytes. A larger one is rejected with gRPC's standard error. */
  readonly receiveBytesMax: number;
  /** Maximum number of concurrent streams per connection. With 0 or 2^32 - 1, no limit is advertised. */
  readonly maxConcurrentStreams: number;
  /** A unary call that takes at least this long is reported by a Slow record. Default: none is reported. */
  readonly slowAfterMs?: number;
  /** The initial value for `setHandshakeDelay`. Default: 0. */
  readonly handshakeDelayMs?: number;
  /**
   * Number of unary calls per million to trace, in addition to those whose client requests tracing. If absent, tracing
   * is disabled.
   */
  readonly tracedPerMillion?: number;
  /** Whether the edge sends Sample records. */
  readonly samplesLoad?: boolean;
  /** Audit log settings. If absent, auditing is disabled. */
  readonly audit?: EdgeAudit | null;
  /**
   * Maximum number of file descriptors for all clients together. At the limit, new connections are not accepted until
   * others close. With a limit, the reader of the gateway's mailbox must also serve Channel records. Default: unlimited.
   */
  readonly descriptorsMax?: number;
  /** Fraction of their full size that the buffers for requests and responses get. Default: 1. */
  readonly bufferShare?: number;
  /** Number of threads that serve connections, from 1 to 16. All limits apply to them together. Default: 1. */
  readonly threads?: number;
  /** Keepalive settings. The defaults are etcd's. */
  readonly keepalive?: {
    /** Minimum interval between a client's pings. A client that pings more often gets a GOAWAY. Default: 5,000. */
    readonly minTimeMs?: number;
    /** Whether clients may ping while they have no active call. Default: false. */
    readonly permitWithoutStream?: boolean;
    /** Idle time after which the edge pings a client. Default: 7,200,000. */
    readonly intervalMs?: number;
    /** Time within which the client must acknowledge the ping. Default: 20,000. */
    readonly timeoutMs?: number;
  };
}

/** Listening on an address failed. The message matches Go's. */
export class EdgeListenError extends Error {
  override readonly name = "EdgeListenError";
  /** "EADDRINUSE", "EADDRNOTAVAIL", "EACCES" or "ELISTEN". */
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

/** Number of calls with one `client-api-version`. The version is "unknown" for calls without that header. */
export interface ClientVersionCount {
  readonly version: string;
  readonly unary: number;
  readonly stream: number;
}

/** As declared in native/addon/src/edge.rs. */
interface EdgeHandle {
  readonly addresses: string[];
  drain(into: Uint8Array): number;
  counters(into: Float64Array): void;
  clientVersions(): ClientVersionCount[];
  setSlowAfter(milliseconds: number): void;
  setHandshakeDelay(milliseconds: number): void;
  redirectClients(): void;
  goOffline(): void;
  goOnline(): void;
  setTls(tls: NativeTlsConfig): void;
  close(graceMs: number, streamGraceMs: number, streamPaths: string[]): Promise<void>;
}
interface EdgeSettings {
  listeners: {
    host: string;
    port: number;
    path: string | null;
    shared: boolean;
    tls: number;
    grpc: boolean;
    httpSocketPath: string | null;
    checksHosts: boolean;
    isMetrics: boolean;
  }[];
  tls: NativeTlsConfig | null;
  longRunningPaths: string[];
  probeSocketPath: string | null;
  probePaths: string[];
  methods: { path: string; kind: number; blocking: boolean }[];
  receiveBytesMax: number;
  maxConcurrentStreams: number;
  slowAfter: number;
  handshakeDelay: number;
  tracedPerMillion: number;
  samplesLoad: boolean;
  audit: EdgeAudit | null;
  descriptorsMax: number;
  bufferShare: number;
  threads: number;
  keepalive: { minTime: number; permitWithoutStream: boolean; interval: number; timeout: number };
  clockOffset: number;
}
interface Native {
  EdgeHandle: { start(settings: EdgeSettings, onWake: () => void): EdgeHandle };
  replyBatch(bytes: Uint8Array, length: number, isBulk: boolean): void;
  pendingReplyBytes(): number;
  gatewaySubmit(bytes: Uint8Array, length: number): void;
  edgeCounterCounts(): [number, number];
}

// The cast is safe because the addon is built from this tree or published with this version.
const native = addon as Native;
const [perMethod, totals] = native.edgeCounterCounts();

/**
 * Layout of the array that `Edge.counters` fills. A method's counters start at its index times `perMethod`, and the
 * totals follow the last method. `ended + code` counts the calls that finished with that gRPC status. `handling + i`
 * counts the calls in the latency bucket whose upper bound is `edgeHandlingBounds[i]`; it is not cumulative.
 */
export const edgeCounters = {
  perMethod,
  totals,
  started: 0,
  messagesReceived: 1,
  messagesSent: 2,
  ended: 3,
  handling: 20,
  handlingMicroseconds: 32,
  total: { bytesReceived: 0, bytesSent: 1, connections: 2, calls: 3 },
} as const;

/** Upper bounds of the call latency buckets in seconds. An additional bucket counts the slower calls. */
export const edgeHandlingBounds = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10] as const;

/** A running edge. */
export class Edge {
  readonly #native: EdgeHandle;
  readonly #methodCount: number;

  constructor(nativeEdge: EdgeHandle, methodCount: number) {
    this.#native = nativeEdge;
    this.#methodCount = methodCount;
  }

  /** The bound addresses, such as "127.0.0.1:2379", in the order of `EdgeOptions.listeners`. */
  get addresses(): string[] {
    return this.#native.addresses;
  }

  /**
   * Copies whole call records into `into` and returns the number of bytes copied. Call it until it returns 0, which
   * means that the queue is empty and re-arms the wake-up. A result of -n means that nothing was copied because the
   * first record needs n bytes.
   */
  drain(into: Uint8Array): number {
    return this.#native.drain(into);
  }

  /** Allocates a buffer of the size that `counters` needs. */
  counterBuffer(): Float64Array {
    return new Float64Array(this.#methodCount * perMethod + totals);
  }

  /** Fills `into` with the counts since startup. See `edgeCounters` for the layout. */
  counters(into: Float64Array): void {
    this.#native.counters(into);
  }

  /** Returns call counts by client API version. There are at most 33 entries. */
  clientVersions(): ClientVersionCount[] {
    return this.#native.clientVersions();
  }

  /** Changes the duration from which unary calls are reported by a Slow record. */
  setSlowAfter(milliseconds: number): void {
    this.#native.setSlowAfter(milliseconds);
  }

  /**
   * Delays the SETTINGS frame of new HTTP/2 connections, unless the client sends a request without waiting for it.
   * A delay of 0 also ends the wait of earlier connections.
   */
  setHandshakeDelay(milliseconds: number): void {
    this.#native.setHandshakeDelay(milliseconds);
  }

  /** Sends a graceful GOAWAY to all HTTP/2 clients, except those of the metrics listeners. Their calls continue. */
  redirectClients(): void {
    this.#native.redirectClients();
  }

  /** Closes the listeners and connections of clients at once. The metrics listeners keep serving. */
  goOffline(): void {
    this.#native.goOffline();
  }

  /** Opens the listeners that `goOffline` has closed. Throws EdgeListenError, and can then be called again. */
  goOnline(): void {
    try {
      this.#native.goOnline();
    } catch (error) {
      throw listenError(error);
    }
  }

  /** Sets the TLS configuration for future handshakes. If it is invalid, throws and keeps the previous one. */
  setTls(tls: NativeTlsConfig): void {
    this.#native.setTls(tls);
  }

  /**
   * Stops listening, sends GOAWAY to all clients, and waits up to `graceMs` for their calls to finish. Remaining
   * connections are then closed. The caller must keep draining and responding to calls until the promise resolves.
   * A connection is closed after `streams.graceMs` if it is idle, or all its calls have one of the gRPC or HTTP `paths`.
   */
  close(graceMs: number, streams = { graceMs, paths: [] as string[] }): Promise<void> {
    return this.#native.close(graceMs, streams.graceMs, streams.paths);
  }
}

/**
 * Opens the listeners and starts the edge threads. `onWake` is called when there are new calls to `drain`. Replies are
 * routed to the edge that was started last. Throws EdgeListenError.
 */
export function startEdge(options: EdgeOptions, onWake: () => void): Edge {
  try {
    const handle = native.EdgeHandle.start(toNativeSettings(options), onWake);
    return new Edge(handle, options.methods.length);
  } catch (error) {
    throw listenError(error);
  }
}

/**
 * Sends the reply batch `bytes[0, length)` to the edge. Replies to the JSON gateway's calls go to its mailbox instead.
 */
export function replyBatch(bytes: Uint8Array, length: number): void {
  native.replyBatch(bytes, length, false);
}

/**
 * Like `replyBatch`, but for potentially large batches, which the edge sends in chunks between other replies. A thread
 * must send all its replies to one call through the same function, or they could be reordered.
 */
export function bulkReplyBatch(bytes: Uint8Array, length: number): void {
  native.replyBatch(bytes, length, true);
}

/** Returns the size of the replies that gRPC clients or HTTP clients have not read yet, whichever is larger. Thread: any. */
export const pendingReplyBytes: () => number = native.pendingReplyBytes;

/** Adds the JSON gateway's call records `bytes[0, length)` to the queue that `drain` reads. */
export const gatewaySubmit: (bytes: Uint8Array, length: number) => void = native.gatewaySubmit;

function toNativeAddress(address: EdgeAddress): { host: string; port: number; path: string | null } {
  return "path" in address ? { host: "", port: 0, path: address.path } : { ...address, path: null };
}

function toNativeSettings(options: EdgeOptions): EdgeSettings {
  const keepalive = options.keepalive ?? {};
  const { intervalMs = 0, timeoutMs = 0 } = keepalive;
  return {
    listeners: options.listeners.map(
      ({ address, grpc, httpSocketPath = null, tls, checksHosts = false, isMetrics = false }) => {
        const security = tls === undefined ? 0 : tls === "both" ? 1 : 2;
        const shared = options.reusePort ?? false;
        return { ...toNativeAddress(address), shared, tls: security, grpc, httpSocketPath, checksHosts, isMetrics };
      },
    ),
    tls: options.tls ?? null,
    longRunningPaths: [...(options.longPollHttpPaths ?? [])],
    probeSocketPath: options.probes?.socketPath ?? null,
    probePaths: [...(options.probes?.httpPaths ?? [])],
    methods: options.methods.map(({ path, kind, blocking }) => ({ path, kind, blocking: blocking ?? false })),
    receiveBytesMax: options.receiveBytesMax,
    maxConcurrentStreams: options.maxConcurrentStreams || 2 ** 32 - 1,
    slowAfter: options.slowAfterMs ?? Infinity,
    handshakeDelay: options.handshakeDelayMs ?? 0,
    tracedPerMillion: options.tracedPerMillion ?? -1,
    samplesLoad: options.samplesLoad ?? false,
    audit: options.audit ?? null,
    descriptorsMax: options.descriptorsMax ?? Infinity,
    bufferShare: options.bufferShare ?? 1,
    threads: options.threads ?? 1,
    keepalive: {
      minTime: keepalive.minTimeMs ?? 5_000,
      permitWithoutStream: keepalive.permitWithoutStream ?? false,
      // As in etcd, the interval and the timeout take effect only if both are set.
      ...(intervalMs > 0 && timeoutMs > 0
        ? { interval: intervalMs, timeout: timeoutMs }
        : { interval: 7_200_000, timeout: 20_000 }),
    },
    clockOffset: Math.floor(performance.now() * 1000),
  };
}

/**
 * Converts an addon error of the form "code|operation|reason" to an EdgeListenError. Other errors are returned
 * unchanged.
 */
export function listenError(error: unknown): unknown {
  const [code, operation, reason] = error instanceof Error ? error.message.split("|") : [];
  if (code === undefined || operation === undefined || reason === undefined) return error;
  return new EdgeListenError(code, `${operation}: ${systemReason(code, reason)}`);
}
