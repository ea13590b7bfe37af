/** Makes typed calls on a channel, with the library's timeouts and errors. */
import { errorOf, GrpcCode } from "../../proto/errors/index.js";
import * as proto from "../../proto/index.js";
import type { Channel } from "../core/index.js";
import type { CallOptions } from "./api/common.js";
import { checkDuration } from "./arguments.js";
import type { HistoryMonitor } from "./history-monitor.js";
import { publicError } from "./public-error.js";

export interface Method<Request, Response> {
  readonly path: string;
  readonly encode: (request: Request) => Uint8Array;
  readonly decode: (bytes: Uint8Array) => Response;
}

interface WithHeader {
  readonly header?: proto.ResponseHeader | undefined;
}

/** Describes a method of the package etcdserverpb, such as "KV/Put". */
export function method<Request, Response>(
  name: string,
  encode: (request: Request) => Uint8Array,
  decode: (bytes: Uint8Array) => Response,
): Method<Request, Response> {
  return { path: `/etcdserverpb.${name}`, encode, decode };
}

export const kv = {
  range: method("KV/Range", proto.encodeRangeRequest, proto.decodeRangeResponse),
  put: method("KV/Put", proto.encodePutRequest, proto.decodePutResponse),
  deleteRange: method("KV/DeleteRange", proto.encodeDeleteRangeRequest, proto.decodeDeleteRangeResponse),
  txn: method("KV/Txn", proto.encodeTxnRequest, proto.decodeTxnResponse),
};

/**
 * - "write": never sent again if the server may have executed it.
 * - "repeatable": a read, or a write that is harmless to repeat.
 * - "local": repeatable, and served by a member without a leader too.
 * - "localWrite": like "write", but served by a member without a leader too.
 */
type CallKind = "write" | "repeatable" | "local" | "localWrite";

export const revisionOf = ({ header }: WithHeader): number => header?.revision ?? 0;

export class Rpc {
  readonly channel: Channel;
  readonly monitor: HistoryMonitor;
  readonly timeoutMs: number;

  constructor(channel: Channel, monitor: HistoryMonitor, timeoutMs: number) {
    this.channel = channel;
    this.monitor = monitor;
    this.timeoutMs = timeoutMs;
  }

  deadline({ timeoutMs }: CallOptions): number {
    return performance.now() + (checkDuration("timeoutMs", timeoutMs) ?? this.timeoutMs);
  }

  range(request: proto.RangeRequestInit, options?: CallOptions): Promise<proto.RangeResponse> {
    return this.call(kv.range, request, request.serializable === true ? "local" : "repeatable", options);
  }

  /** Rejects with one of the library's errors, or with the signal's reason. */
  async call<Request, Response extends WithHeader>(
    { path, encode, decode }: Method<Request, Response>,
    request: Request,
    kind: CallKind,
    options: CallOptions = {},
  ): Promise<Response> {
    const { signal } = options;
    const history = this.monitor.current;
    const isWrite = kind === "write" || kind === "localWrite";
    const needsLeader = kind === "write" || kind === "repeatable";
    // Only key-value responses are certain to have a current revision.
    const revisionMin = needsLeader && path.startsWith("/etcdserverpb.KV/") ? history.revision : 0;
    const policy = { deadline: this.deadline(options), signal, isRepeatable: !isWrite, needsLeader };
    try {
      const response = decode(await this.channel.call(path, encode(request), policy));
      this.monitor.observe(response.header, history, revisionMin);
      return response;
    } catch (error) {
      const isGarbled = error instanceof proto.ProtoError;
      const failure = isGarbled ? errorOf(GrpcCode.Internal, `invalid response: ${error.message}`) : error;
      throw this.publicError(failure, signal, isWrite);
    }
  }

  publicError(error: unknown, signal: AbortSignal | undefined, isWrite = false): unknown {
    return publicError(error, { isWrite, isClosed: this.channel.closed.aborted, signal });
  }
}
