/**
 * The machinery that the client library and the command-line tools share: gRPC over HTTP/2, failover, authentication,
 * resumable watches and lease renewal. It works with protobuf messages, and uses no native code.
 *
 * Thread: the caller's.
 *
 * Invariants: a request that the server may have executed is sent again only if it is repeatable. A watch
 * delivers each event once. A lease is reported lost before the server can have expired it.
 *
 *   const channel = new Channel({ endpoints, hasTls, dialSecure, user, … });
 *   const response = await channel.invoke(kvRpc.Range, { key }, { deadline });
 *   const watch = new ResumableWatch(new WatchMultiplexer(channel, policy), { key });
 *   const lease = new LeaseKeeper(channel, policy).keep(id, term, { lost });
 */
export { Backoff, LinkedAbortController, onAbort, waitOr, type WaitOptions } from "./abort.js";
export { grpcHeaders, socketTarget, type Address } from "./address.js";
export { Channel, type ChannelOptions, type Failure } from "./channel.js";
export {
  DeadlineError,
  isMisdirected,
  isOutcomeUnknown,
  isStaleToken,
  isTooLarge,
  isTransient,
  isUnavailable,
  wasUnsent,
} from "./failures.js";
export { framed } from "./grpc-messages.js";
export { GrpcStream } from "./grpc-stream.js";
export { Connection } from "./http2/connection.js";
export { encodeHeaders } from "./http2/hpack.js";
export type { KeepAliveOptions } from "./keep-alive.js";
export { LeaseKeeper, type KeptLease, type LeaseLoss } from "./lease-keeper.js";
export { ResumableWatch } from "./resumable-watch.js";
export { SnapshotDigest, snapshotDigestBytes } from "./snapshot-digest.js";
export type { StreamPolicy } from "./supervise-stream.js";
export { WatchMultiplexer } from "./watch-multiplexer.js";
export { tokenErrorOf } from "./watch-stream.js";
