/** The channel of the command-line tools and the server. It has clientv3's defaults, and verifies TLS as Go does. */
import { EtcdError, grpcCodeNames } from "../proto/errors/index.js";
import { Channel, DeadlineError } from "./core/index.js";
import type { ChannelOptions, KeepAliveOptions } from "./core/index.js";
import { secureDialer } from "./load-tls-dialer.js";
import type { TlsOptions } from "./tls-options.js";

export interface EtcdClientOptions extends Pick<ChannelOptions, "endpoints" | "user" | "token" | "onFailure"> {
  readonly tls?: TlsOptions | undefined;
  readonly keepAlive?: KeepAliveOptions | undefined;
  readonly requestBytesMax?: number | undefined;
  readonly responseBytesMax?: number | undefined;
}

const requestBytesMax = 2 << 20;
const responseBytesMax = 2 ** 31 - 1;
const retry = { attemptsMax: 100, pauseMsMax: 25, repeatsInvalidToken: true };
/** As in grpc-go. Servers disconnect clients that ping more often. */
const keepAliveEveryMsMin = 10_000;
const keepAliveDefault: KeepAliveOptions = { everyMs: 0, timeoutMs: 20_000 };

/**
 * Formats an error as clientv3 does: etcd's own errors by their message alone, and other gRPC errors with their status
 * code.
 */
export function clientText(error: unknown): string {
  if (error instanceof DeadlineError) return "context deadline exceeded";
  if (!(error instanceof EtcdError)) return error instanceof Error ? error.message : String(error);
  return isEtcdServerError(error) ? error.message : rpcText(error);
}

/** Formats an error with its gRPC status code, regardless of its origin. */
export function rpcText(error: EtcdError): string {
  return `rpc error: code = ${grpcCodeNames[error.code]} desc = ${error.message}`;
}

function isEtcdServerError(error: EtcdError): boolean {
  return error.name !== "EtcdError" && error.message.startsWith("etcdserver: ");
}

export class EtcdClient extends Channel {
  constructor(options: EtcdClientOptions) {
    const { everyMs, timeoutMs } = options.keepAlive ?? keepAliveDefault;
    super({
      ...options,
      hasTls: options.tls !== undefined,
      dialSecure: secureDialer(options.tls),
      keepAlive: { everyMs: everyMs > 0 ? Math.max(everyMs, keepAliveEveryMsMin) : 0, timeoutMs },
      requestBytesMax: options.requestBytesMax ?? requestBytesMax,
      responseBytesMax: options.responseBytesMax ?? responseBytesMax,
      retry,
    });
  }
}
