/**
 * The gRPC edge: its thread speaks HTTP/2 and gRPC; calls come from it as batches of records (call-batch.ts),
 * and replies go back as batches of records (reply-batch.ts).
 *
 * Invariants: a call's records come in order, and after its Cancel none by which it goes on. A reply to a call that is
 * gone is dropped. While calls wait undrained beyond a bound, no client is read.
 * Thread: `startEdge` and the Edge belong to one thread; the reply batches and `gatewaySubmit` are for any.
 */
import { systemReason } from "../base/index.js";
import { addon } from "./addon.js";
import type { EdgeAudit } from "./audit.js";

/** How many messages a method takes and gives. */
export const MethodKind = { Unary: 0, ClientStream: 1, ServerStream: 2, Bidi: 3 } as const;
export type MethodKind = (typeof MethodKind)[keyof typeof MethodKind];

interface EdgeMethod {
  /** "/etcdserverpb.KV/Put" */
  readonly path: string;
  readonly kind: MethodKind;
  /**
   * A unary call that may wait for other calls to happen, as Lock does. It does not count among the calls that
   * one connection may have in flight; beyond those, a connection's further calls wait in the edge.
   */
  readonly blocking?: boolean;
}

/** A TCP address, or a Unix socket by its path. Port 0 lets the system choose. */
export type EdgeAddress = { readonly host: string; readonly port: number } | { readonly path: string };

/** Where clients come in, and what is spoken there. */
export interface EdgeListener {
  readonly address: EdgeAddress;
  /** gRPC, by HTTP/2 with prior knowledge. */
  readonly grpc: boolean;
  /** Unix socket of the HTTP server that gets whatever is not gRPC; without one it is closed. */
  readonly httpSocketPath?: string;
  /** Whether clients speak TLS: never when not given, or as each likes. */
  readonly tls?: "both" | "only";
  /** With TLS: a client's certificate that names hosts must name the one that it comes from. */
  readonly checksHosts?: boolean;
}

/** Certificates of all listeners with TLS, or of connections that are dialled, and whom they take. */
export interface NativeTlsConfig {
  /** PEM: a chain, and its key. Empty: servers that are dialled are shown none. */
  readonly certificate: Uint8Array;
  readonly key: Uint8Array;
  /** PEM: who vouches for others. Null: clients need show no certificate, and servers may show any. */
  readonly trustedCas: Uint8Array | null;
  /** DER or PEM; for listeners. */
  readonly revocationList: Uint8Array | null;
  /** Of which the other side's certificate must have one; empty: any. */
  readonly allowedHostnames: readonly string[];
  /** Likewise. */
  readonly allowedCommonNames: readonly string[];
  readonly allowsTls12: boolean;
  readonly allowsTls13: boolean;
  /** IANA's numbers of suites of TLS 1.2; empty: all. */
  readonly cipherSuites: readonly number[];
  /** The common name of a client's certificate may stand for a user: Connect records have it. */
  readonly identifiesUsers: boolean;
}

export interface EdgeOptions {
  readonly listeners: readonly EdgeListener[];
  /** There must be some if a listener has TLS. */
  readonly tls?: NativeTlsConfig;
  /**
   * Paths of HTTP/1.1 whose calls may wait for ever. They end as soon as their client ends its side of the connection;
   * all others are still answered then.
   */
  readonly longPollHttpPaths?: readonly string[];
  /** Other processes may listen on the same TCP ports (SO_REUSEPORT). False. */
  readonly reusePort?: boolean;
  /** Their order gives each its number in call records. */
  readonly methods: readonly EdgeMethod[];
  /** Bytes of one received message; a larger one is refused as gRPC does. */
  readonly receiveBytesMax: number;
  /** Streams a connection at once; 2^32 - 1: no limit is told to clients. */
  readonly maxConcurrentStreams: number;
  /** A unary call that takes so many milliseconds, or more, is told of by a Slow record; none is without this. */
  readonly slowAfterMs?: number;
  /** Of a million unary calls so many are traced, beside those whose clients ask for it; none is without this. */
  readonly tracedPerMillion?: number;
  /** What the audit log tells of; without it there is none. */
  readonly audit?: EdgeAudit | null;
  /**
   * File descriptors that clients may take together, three each for those of HTTP/1.1; further clients wait to be
   * accepted until others have gone. Infinity.
   */
  readonly descriptorsMax?: number;
  /** Times in milliseconds; the defaults are etcd's. */
  readonly keepalive?: {
    /** A client that pings more often than this is sent away. 5,000. */
    readonly minTimeMs?: number;
    /** Whether clients may ping at all without a call. False. */
    readonly permitWithoutStream?: boolean;
    /** A silent client is pinged after this. 7,200,000. */
    readonly intervalMs?: number;
    /** It must answer within this. 20,000. */
    readonly timeoutMs?: number;
  };
}

/** An address cannot be listened on; the message is worded as Go words it. */
export class EdgeListenError extends Error {
  override readonly name = "EdgeListenError";
  /** "EADDRINUSE", "EADDRNOTAVAIL", "EACCES" or "ELISTEN". */
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

/** Calls of clients that sent the same `client-api-version`; "unknown" when they sent none. */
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
  setTls(tls: NativeTlsConfig): void;
  close(graceMs: number): Promise<void>;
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
  }[];
  tls: NativeTlsConfig | null;
  longRunningPaths: string[];
  methods: { path: string; kind: number; blocking: boolean }[];
  receiveBytesMax: number;
  maxConcurrentStreams: number;
  slowAfter: number;
  tracedPerMillion: number;
  audit: EdgeAudit | null;
  descriptorsMax: number;
  keepalive: { minTime: number; permitWithoutStream: boolean; interval: number; timeout: number };
  clockOffset: number;
}
interface Native {
  EdgeHandle: { start(settings: EdgeSettings, onWake: () => void): EdgeHandle };
  replyBatch(bytes: Uint8Array, length: number, isBulk: boolean): void;
  pendingReplyBytes(): number;
  gatewaySubmit(bytes: Uint8Array, length: number): boolean;
  setGatewayMailbox(handle: number | null): void;
  edgeCounterCounts(): [number, number];
}

// The addon is built from this tree, or published with this version.
const native = addon as Native;
const [perMethod, totals] = native.edgeCounterCounts();

/**
 * Where `counters` puts what. A method's numbers start at its index times `perMethod`, the totals after the
 * last method. `ended + code` counts the calls that ended with that gRPC status, `handling + i` those that took up to
 * `edgeHandlingBounds[i]` seconds and longer than the bound before.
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

/** Upper bounds, in seconds, of the counts of how long calls took; one more count is for what took longer. */
export const edgeHandlingBounds = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10] as const;

/** A running edge. */
export class Edge {
  readonly #native: EdgeHandle;
  readonly #methodCount: number;

  constructor(nativeEdge: EdgeHandle, methodCount: number) {
    this.#native = nativeEdge;
    this.#methodCount = methodCount;
  }

  /** What the listeners are bound to, "127.0.0.1:2379", in the order of the options. */
  get addresses(): string[] {
    return this.#native.addresses;
  }

  /**
   * Copies whole call records into `into` and returns their bytes. 0: none is left, and the next one wakes
   * again; so call it until 0. Negative: nothing was copied, since the first record has so many bytes.
   */
  drain(into: Uint8Array): number {
    return this.#native.drain(into);
  }

  /** A buffer for `counters`. */
  counterBuffer(): Float64Array {
    return new Float64Array(this.#methodCount * perMethod + totals);
  }

  /** Fills `into` with all counts since the start; see `edgeCounters`. */
  counters(into: Float64Array): void {
    this.#native.counters(into);
  }

  /** Calls by the client's API version, in the order in which they were first seen; at most 33. */
  clientVersions(): ClientVersionCount[] {
    return this.#native.clientVersions();
  }

  /** Unary calls that take so many milliseconds, or more, are told of from now on. */
  setSlowAfter(milliseconds: number): void {
    this.#native.setSlowAfter(milliseconds);
  }

  /** For handshakes from now on. Throws when they cannot be used, and then the former ones stay. */
  setTls(tls: NativeTlsConfig): void {
    this.#native.setTls(tls);
  }

  /**
   * Stops listening, sends clients away (GOAWAY) and waits until their calls have ended, at most `graceMs`;
   * what is left then is cut off. Calls are still to be drained and answered until this resolves.
   */
  close(graceMs: number): Promise<void> {
    return this.#native.close(graceMs);
  }
}

/**
 * Opens the listeners and starts the edge's thread. `onWake` runs when calls wait that a `drain` has not seen.
 * Throws EdgeListenError. One edge at a time receives the replies: the one started last.
 */
export function startEdge(options: EdgeOptions, onWake: () => void): Edge {
  try {
    return new Edge(native.EdgeHandle.start(toNativeSettings(options), onWake), options.methods.length);
  } catch (error) {
    throw listenError(error);
  }
}

/** Sends the replies `bytes[0, length)`: to the edge, or those with the gateway's call IDs to its mailbox. */
export function replyBatch(bytes: Uint8Array, length: number): void {
  native.replyBatch(bytes, length, false);
}

/**
 * Likewise of what may be much: it goes out piece by piece between the other replies. All replies to a call that come
 * from one thread go the same way, so that none overtakes another.
 */
export function bulkReplyBatch(bytes: Uint8Array, length: number): void {
  native.replyBatch(bytes, length, true);
}

/** Reply bytes of all clients that they have not taken yet. For any thread. */
export const pendingReplyBytes: () => number = native.pendingReplyBytes;

/** Puts the gateway's call records `bytes[0, length)` among those that `drain` gives. False: no room now. */
export const gatewaySubmit: (bytes: Uint8Array, length: number) => boolean = native.gatewaySubmit;

/** Replies to the gateway's calls come into this mailbox, a batch a message; null ends that. */
export const setGatewayMailbox: (handle: number | null) => void = native.setGatewayMailbox;

function toNativeAddress(address: EdgeAddress): { host: string; port: number; path: string | null } {
  return "path" in address ? { host: "", port: 0, path: address.path } : { ...address, path: null };
}

function toNativeSettings(options: EdgeOptions): EdgeSettings {
  const keepalive = options.keepalive ?? {};
  const { intervalMs = 0, timeoutMs = 0 } = keepalive;
  return {
    listeners: options.listeners.map(({ address, grpc, httpSocketPath = null, tls, checksHosts = false }) => {
      const security = tls === undefined ? 0 : tls === "both" ? 1 : 2;
      const shared = options.reusePort ?? false;
      return { ...toNativeAddress(address), shared, tls: security, grpc, httpSocketPath, checksHosts };
    }),
    tls: options.tls ?? null,
    longRunningPaths: [...(options.longPollHttpPaths ?? [])],
    methods: options.methods.map(({ path, kind, blocking }) => ({ path, kind, blocking: blocking ?? false })),
    receiveBytesMax: options.receiveBytesMax,
    maxConcurrentStreams: options.maxConcurrentStreams,
    slowAfter: options.slowAfterMs ?? Infinity,
    tracedPerMillion: options.tracedPerMillion ?? -1,
    audit: options.audit ?? null,
    descriptorsMax: options.descriptorsMax ?? Infinity,
    keepalive: {
      minTime: keepalive.minTimeMs ?? 5_000,
      permitWithoutStream: keepalive.permitWithoutStream ?? false,
      // As in etcd, only both together change anything.
      ...(intervalMs > 0 && timeoutMs > 0
        ? { interval: intervalMs, timeout: timeoutMs }
        : { interval: 7_200_000, timeout: 20_000 }),
    },
    clockOffset: Math.floor(performance.now() * 1000),
  };
}

/** The addon says "code|what|why". */
export function listenError(error: unknown): unknown {
  const [code, operation, reason] = error instanceof Error ? error.message.split("|") : [];
  if (code === undefined || operation === undefined || reason === undefined) return error;
  return new EdgeListenError(code, `${operation}: ${systemReason(code, reason)}`);
}
