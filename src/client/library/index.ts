/**
 * The public client library, published as `etcd-ts/client`. Everything that this file exports is a compatibility
 * promise, and is recorded in api-report.txt. The types and their documentation are in api/; the other files implement
 * them on top of client/core.
 *
 * Thread: the caller's. It uses no native code and no packages, and runs on Node.js, Bun and Deno.
 *
 *   await using etcd = await connect({ endpoints });
 *   const config = etcd.prefix("config/", json<Config>());
 *   await using session = await etcd.session();
 *   await using lock = await session.lock("job");
 *   await config.atomic().check(lock).put("a", next).commit();
 */
export { connect } from "./connect.js";
export { optionsFromEnv } from "./environment.js";
export type { Client, ClientEvent, ConnectOptions, RequestTrace, Rotating, TlsOptions } from "./api/client.js";
export type { Abortable, CallOptions, Closable, Codec, KeyRange, Subscription } from "./api/common.js";
export { bytes, json, text } from "./codecs.js";
export type {
  Change,
  CommitResult,
  Condition,
  Entry,
  KeyInfo,
  Keyspace,
  Listing,
  ListOptions,
  LiveView,
  OptimisticTransaction,
  PrefixUsage,
  PutOptions,
  ReadOptions,
  Transaction,
  UsageOptions,
  Watcher,
  WatchEvent,
  WatchOptions,
  WriteResult,
} from "./api/keyspace.js";
export type {
  Barrier,
  BarrierParticipant,
  Fence,
  Leader,
  Leadership,
  Lock,
  Queue,
  QueueItem,
  Registration,
  ServiceEndpoint,
  Session,
  SessionOptions,
} from "./api/coordination.js";
export {
  AuthError,
  ClosedError,
  ClusterRestoredError,
  CompactedError,
  DecodeError,
  EtcdError,
  OutcomeUnknownError,
  SessionLostError,
  UnavailableError,
} from "./errors.js";
export type {
  Alarm,
  Auth,
  Cluster,
  HistoryHash,
  LeaseInfo,
  Leases,
  Maintenance,
  Member,
  MemberStatus,
  Permission,
  PermissionKeys,
  Tenants,
  TenantSetting,
} from "./api/admin.js";
