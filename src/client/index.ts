/**
 * The gRPC clients of the tools and the server. `GrpcClient` talks to one endpoint and fails at once if it is
 * unreachable. `EtcdClient` behaves like clientv3: it waits for a connection and fails over between endpoints. They are
 * thin layers over core/, as is the public client library in library/.
 *
 * Thread: the caller's.
 *
 *   const client = new GrpcClient("http://10.0.0.1:2379", 5000);
 *   const { kvs } = await client.invoke(kvRpc.Range, { key });
 *   await copyDatabase(client, "/tmp/snapshot.db");
 *   client.close();
 *
 *   const cluster = new EtcdClient({ endpoints, tls, user });
 *   const response = await cluster.invoke(kvRpc.Range, { key }, { deadline });
 */
export { copyDatabase } from "./database-copy.js";
export {
  DeadlineError,
  isStaleToken,
  isTooLarge,
  SnapshotDigest,
  snapshotDigestBytes,
  wasUnsent,
  type Failure,
  type GrpcStream,
} from "./core/index.js";
export { clientText, EtcdClient, rpcText, type EtcdClientOptions } from "./etcd-client.js";
export { fetchText } from "./fetch-text.js";
export { GrpcClient } from "./grpc-client.js";
export { LeaseSession, renewals } from "./lease-session.js";
export { fetchMetrics, fetchMetricsText, Metrics } from "./metrics.js";
export { srvEndpoints, type SrvEndpoint } from "./srv.js";
export type { TlsOptions } from "./tls-options.js";
export { loadTlsDialer, tlsOptionsError } from "./load-tls-dialer.js";
export { Watch } from "./watch.js";
export { isNoSuchRecord, lookupSrv } from "./srv-lookup.js";
