/** An established connection to one endpoint, on which it starts gRPC calls. */
import type { EtcdError } from "../../proto/errors/index.js";
import { msUntil, onInterrupt, type WaitOptions } from "./abort.js";
import { grpcHeaders, type Address } from "./address.js";
import type { Connected } from "./connector.js";
import { canceled, DeadlineError } from "./failures.js";
import { noResponse } from "./grpc-messages.js";
import { GrpcStream } from "./grpc-stream.js";
import type { Connection } from "./http2/connection.js";
import { encodeHeaders } from "./http2/hpack.js";
import { KeepAlive, type KeepAliveOptions } from "./keep-alive.js";

/** What a request's headers depend on, other than its method. */
interface Metadata {
  readonly token: string | undefined;
  readonly needsLeader: boolean;
  /** 0 means none. */
  readonly timeoutMs: number;
}

const apiVersion = "3.7";
const userAgent = "grpc-etcd-ts";

export function metadataOf(
  { deadline = Infinity }: WaitOptions,
  token: string | undefined,
  needsLeader = false,
): Metadata {
  return { token, needsLeader, timeoutMs: deadline === Infinity ? 0 : msUntil(deadline) };
}

function requestHeaders(address: Address, method: string, metadata: Metadata): Record<string, string> {
  const { token = "", needsLeader, timeoutMs } = metadata;
  return {
    ...grpcHeaders(address, method),
    "user-agent": userAgent,
    "client-api-version": apiVersion,
    ...(timeoutMs > 0 && { "grpc-timeout": `${timeoutMs}m` }),
    ...(needsLeader && { hasleader: "true" }),
    ...(token !== "" && { token }),
  };
}

export class Link {
  readonly endpoint: string;
  readonly connection: Connection;
  /** The number of calls that have timed out since the last success. */
  timeouts = 0;
  readonly address: Address;
  readonly hasSiblings: boolean;
  readonly keepAlive: KeepAlive;
  readonly #responseBytesMax: number;
  /** The last header block of each method. Consecutive calls nearly always have the same. */
  readonly #blocks = new Map<string, Metadata & { readonly block: Uint8Array }>();

  constructor(
    { endpoint, address, connection, hasSiblings }: Connected,
    keepAlive: KeepAliveOptions,
    responseBytesMax: number,
  ) {
    this.endpoint = endpoint;
    this.connection = connection;
    this.hasSiblings = hasSiblings;
    this.address = address;
    this.keepAlive = new KeepAlive(connection, keepAlive);
    this.#responseBytesMax = responseBytesMax;
  }

  /** Whether a call can be sent without verifying the connection first. */
  get isReady(): boolean {
    return this.connection.isUsable && !this.keepAlive.needsVerification;
  }

  /** Makes a unary call. Rejects with EtcdError. */
  unary(method: string, request: Uint8Array, metadata: Metadata, wait: WaitOptions): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const sentMs = Date.now();
      let response: Uint8Array | undefined;
      const listener = {
        message: (bytes: Uint8Array) => void (response = bytes),
        end: (error: EtcdError | null) => {
          stopWaiting();
          if (error !== null || response === undefined) return reject(error ?? noResponse());
          this.timeouts = 0;
          this.keepAlive.confirm(sentMs);
          resolve(response);
        },
      };
      const stopWaiting = onInterrupt(wait, (cause) => {
        this.keepAlive.probe();
        call.cancel(cause === "deadline" ? new DeadlineError() : canceled());
      });
      const call = this.connection.call(this.#headerBlock(method, metadata), listener, this.#responseBytesMax);
      call.send(request, true);
    });
  }

  stream(method: string, metadata: Metadata, more: Readonly<Record<string, string>> = {}): GrpcStream {
    const block = encodeHeaders({ ...requestHeaders(this.address, method, metadata), ...more });
    return new GrpcStream(this.endpoint, (listener) => this.connection.call(block, listener, this.#responseBytesMax));
  }

  #headerBlock(method: string, metadata: Metadata): Uint8Array {
    const { token, needsLeader, timeoutMs } = metadata;
    const last = this.#blocks.get(method);
    if (last?.timeoutMs === timeoutMs && last.token === token && last.needsLeader === needsLeader) return last.block;
    const block = encodeHeaders(requestHeaders(this.address, method, metadata));
    this.#blocks.set(method, { ...metadata, block });
    return block;
  }
}
